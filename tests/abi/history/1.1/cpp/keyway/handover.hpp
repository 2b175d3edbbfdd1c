// SPDX-License-Identifier: Apache-2.0
//
// Handover: who dials one peer, for the I/O thread of a transport. New URLs may be wrong, and without this peer there may
// be no majority to correct them. So a connection that works stays, and is made again where it was if it is lost, until
// the peer has answered at one of its new URLs.
//
//   class Dialer {                            // Keeps one connection.
//     void SetUrls(std::vector<Url> urls);    // Closes it if its URL is not among them.
//     const std::vector<Url>& urls() const;
//     const Url& url() const;                 // Of the connection.
//     bool is_up() const;
//   };
//   std::map<uint64_t, Handover<Dialer, Url>> dialers;
//   dialers[id].SetUrls(urls, [&] { return std::make_unique<Dialer>(...); });
//   std::unique_ptr<Dialer> old = dialers[id].TakeOver(&dialer);    // The peer has greeted `dialer`: close `old`.
#pragma once

#include <algorithm>
#include <memory>
#include <utility>
#include <vector>

#include "keyway/url.hpp"

namespace keyway {

template <typename Dialer, typename Url = keyway::Url>
class Handover {
 public:
  // The one whose connection is used.
  Dialer* operator->() const { return current_.get(); }
  template <typename Function>
  void Each(const Function& function) const {
    if (current_ != nullptr) function(*current_);
    if (next_ != nullptr) function(*next_);
  }
  // Those that the peer was said to have last.
  const std::vector<Url>& urls() const { return (next_ == nullptr ? current_ : next_)->urls(); }

  template <typename Make>
  void SetUrls(std::vector<Url> urls, const Make& make) {
    if (current_ == nullptr) current_ = make();
    if (Has(urls, reached_) || !MayStay(reached_, urls)) {
      next_.reset();
      return current_->SetUrls(std::move(urls));
    }
    if (next_ != nullptr && next_->urls() == urls) return;
    current_->SetUrls({reached_});
    next_ = make();
    next_->SetUrls(std::move(urls));
  }

  // Whether there is a connection that `dialer` would end. Then the peer must have answered by its id.
  bool IsOtherUp(const Dialer* dialer) const { return dialer != current_.get() && current_->is_up(); }
  // The one whose place `dialer` takes; NULL if there is none.
  std::unique_ptr<Dialer> TakeOver(const Dialer* dialer) {
    reached_ = dialer->url();
    return dialer == next_.get() ? std::exchange(current_, std::move(next_)) : nullptr;
  }

 private:
  static bool Has(const std::vector<Url>& urls, const Url& url) {
    return std::find(urls.begin(), urls.end(), url) != urls.end();
  }
  // A certificate must be for a host that the peer has. So one for another host does not do any more, nor does none where
  // there is https:// now.
  static bool MayStay(const Url& old, const std::vector<Url>& urls) {
    if (old.text.empty()) return false;  // It never answered.
    const auto is_tls = [](const Url& url) { return url.is_tls; };
    const auto is_same_host = [&](const Url& url) { return url.host == old.host; };
    return old.is_tls ? std::any_of(urls.begin(), urls.end(), is_same_host)
                      : std::none_of(urls.begin(), urls.end(), is_tls);
  }

  std::unique_ptr<Dialer> current_;
  std::unique_ptr<Dialer> next_;  // Tries the new URLs.
  Url reached_;                   // Where the peer has answered last.
};

}  // namespace keyway

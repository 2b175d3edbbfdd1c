// SPDX-License-Identifier: Apache-2.0
//
// The BIO, which collects the records of one Write() on the stack.
#include "tls_socket/tls_socket.h"

#include <openssl/bio.h>
#include <sys/socket.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <new>
#include <string>
#include <string_view>
#include <utility>

namespace keyway::tls_socket {
namespace {

constexpr size_t kRecordBytes = SSL3_RT_MAX_PLAIN_LENGTH;
constexpr size_t kRecordOverheadBytes =
    4096;  // For the headers and tags of one batch, with the usual record size.

bool WouldBlock(int code) { return code == EAGAIN || code == EINTR; }

class Socket {
 public:
  explicit Socket(int fd) : fd_(fd) {}

  static Socket* Of(BIO* bio) { return static_cast<Socket*>(BIO_get_data(bio)); }
  [[nodiscard]] size_t unsent_bytes() const { return unsent_.size() - unsent_begin_; }

  int ReadRecords(BIO* bio, char* bytes, int size) const {
    BIO_clear_retry_flags(bio);
    const ssize_t count = recv(fd_, bytes, static_cast<size_t>(size), MSG_DONTWAIT);
    if (count < 0 && WouldBlock(errno)) BIO_set_retry_read(bio);
    if (count == 0) BIO_set_flags(bio, BIO_FLAGS_IN_EOF);
    return static_cast<int>(count);
  }

  int WriteRecord(BIO* bio, std::string_view record) {
    BIO_clear_retry_flags(bio);
    if (!batch_.empty()) {
      // A client can negotiate short records, which need more space than the batch has.
      if (record.size() > batch_.size() - batch_used_) SendBatch();
      std::memcpy(batch_.data() + batch_used_, record.data(), record.size());
      batch_used_ += record.size();
      return static_cast<int>(record.size());
    }
    // This is a handshake message or an alert. OpenSSL keeps it until the earlier records are sent.
    const size_t sent = unsent_bytes() == 0 ? Send(record) : 0;
    if (sent != 0) return static_cast<int>(sent);
    if (error_ == 0) BIO_set_retry_write(bio);
    errno = error_ == 0 ? EAGAIN : error_;
    return -1;
  }

  ssize_t Write(SSL* ssl, std::span<const iovec> pieces) {
    SendUnsent();
    char batch[kBatchBytesMax + kRecordOverheadBytes];
    batch_ = batch;
    size_t taken = 0;
    int tls_error = SSL_ERROR_NONE;
    size_t room = batch_bytes_;
    for (const iovec& piece : pieces) {
      std::string_view rest(static_cast<const char*>(piece.iov_base), piece.iov_len);
      while (!rest.empty() && unsent_bytes() == 0 && error_ == 0 && tls_error == SSL_ERROR_NONE) {
        const int result = SSL_write(ssl, rest.data(), static_cast<int>(std::min(rest.size(), room)));
        if (result <= 0) {
          tls_error = SSL_get_error(ssl, result);
          break;
        }
        const auto count = static_cast<size_t>(result);
        rest.remove_prefix(count);
        taken += count;
        room -= count;
        if (room != 0) continue;
        batch_bytes_ = std::min(2 * batch_bytes_, kBatchBytesMax);
        SendBatch();
        room = batch_bytes_;
      }
    }
    SendBatch();
    batch_ = {};
    if (error_ != 0) return -error_;
    // OpenSSL wants to read if only a part of a key update has arrived.
    if (tls_error != SSL_ERROR_NONE && tls_error != SSL_ERROR_WANT_READ) return -EPROTO;
    const bool is_blocked = unsent_bytes() != 0 || tls_error == SSL_ERROR_WANT_READ;
    return taken == 0 && is_blocked ? -EAGAIN : static_cast<ssize_t>(taken);
  }

 private:
  // Returns the number of bytes that the socket accepted.
  size_t Send(std::string_view bytes) {
    if (error_ != 0) return 0;
    const ssize_t sent = send(fd_, bytes.data(), bytes.size(), MSG_NOSIGNAL | MSG_DONTWAIT);
    if (sent >= 0) return static_cast<size_t>(sent);
    if (!WouldBlock(errno)) error_ = errno;
    return 0;
  }

  void SendBatch() {
    std::string_view records(batch_.data(), std::exchange(batch_used_, 0));
    if (!records.empty() && unsent_bytes() == 0) records.remove_prefix(Send(records));
    if (records.empty()) return;
    unsent_.append(records);
    batch_bytes_ = kRecordBytes;
  }

  void SendUnsent() {
    if (unsent_bytes() == 0) return;
    unsent_begin_ += Send(std::string_view(unsent_).substr(unsent_begin_));
    if (unsent_bytes() != 0) return;
    std::string().swap(unsent_);
    unsent_begin_ = 0;
  }

  const int fd_;
  int error_ = 0;          // The errno of a failed send. The socket is unusable afterwards.
  std::span<char> batch_;  // Empty except during Write().
  size_t batch_used_ = 0;
  size_t batch_bytes_ = kRecordBytes;  // The plaintext size of the next batch.
  std::string unsent_;
  size_t unsent_begin_ = 0;
};

long ControlBio(BIO* bio, int command, long /*number*/, void* /*pointer*/) {
  if (command == BIO_CTRL_EOF) return BIO_test_flags(bio, BIO_FLAGS_IN_EOF) != 0 ? 1 : 0;
  return command == BIO_CTRL_FLUSH ? 1 : 0;
}

const BIO_METHOD* GetBioMethod() {
  static const BIO_METHOD* const method = [] {
    BIO_METHOD* const made = BIO_meth_new(BIO_get_new_index() | BIO_TYPE_SOURCE_SINK, "keyway socket");
    if (made == nullptr) throw std::bad_alloc();
    BIO_meth_set_write(made, [](BIO* bio, const char* bytes, int size) {
      return Socket::Of(bio)->WriteRecord(bio, {bytes, static_cast<size_t>(size)});
    });
    BIO_meth_set_read(
        made, [](BIO* bio, char* bytes, int size) { return Socket::Of(bio)->ReadRecords(bio, bytes, size); });
    BIO_meth_set_ctrl(made, &ControlBio);
    BIO_meth_set_destroy(made, [](BIO* bio) {
      delete Socket::Of(bio);
      return 1;
    });
    return made;
  }();
  return method;
}

}  // namespace

void PreferAes128(SSL_CTX* context) {
  std::string suites;
  const STACK_OF(SSL_CIPHER)* const ciphers = SSL_CTX_get_ciphers(context);
  for (int i = 0; i < sk_SSL_CIPHER_num(ciphers); ++i) {
    const std::string_view name = SSL_CIPHER_get_name(sk_SSL_CIPHER_value(ciphers, i));
    if (name.starts_with("TLS_")) suites.append(suites.empty() ? "" : ":").append(name);
  }
  if (suites != "TLS_AES_256_GCM_SHA384:TLS_CHACHA20_POLY1305_SHA256:TLS_AES_128_GCM_SHA256") return;
  SSL_CTX_set_ciphersuites(context,
                           "TLS_AES_128_GCM_SHA256:TLS_AES_256_GCM_SHA384:TLS_CHACHA20_POLY1305_SHA256");
}

void Attach(SSL* ssl, int fd) {
  BIO* const bio = BIO_new(GetBioMethod());
  if (bio == nullptr) throw std::bad_alloc();
  SSL_set_bio(ssl, bio, bio);
  BIO_set_data(bio, new Socket(fd));
  BIO_set_init(bio, 1);
  // With partial writes, OpenSSL would return after each record, and free its buffer each time.
  SSL_clear_mode(ssl, SSL_MODE_ENABLE_PARTIAL_WRITE);
}

ssize_t Write(SSL* ssl, std::span<const iovec> pieces) {
  return Socket::Of(SSL_get_rbio(ssl))->Write(ssl, pieces);
}

size_t UnsentBytes(const SSL* ssl) { return Socket::Of(SSL_get_rbio(ssl))->unsent_bytes(); }

}  // namespace keyway::tls_socket

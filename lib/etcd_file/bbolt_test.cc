// SPDX-License-Identifier: Apache-2.0
#include <gtest/gtest.h>

#include <map>
#include <string>

#include "keyway/bbolt/reader.hpp"
#include "keyway/bbolt/writer.hpp"
#include "tests/runner/run_mode.h"

namespace keyway::bbolt {
namespace {

using Items = std::map<std::string, std::string>;
using Buckets = std::map<std::string, Items>;

Layout Fill(Writer* writer, const Buckets& buckets) {
  for (const auto& [name, items] : buckets) {
    writer->Begin(name);
    for (const auto& [key, value] : items) writer->Add(key, value);
  }
  return writer->Finish();
}

std::string FileOf(const Buckets& buckets) {
  Writer measure;
  const Layout layout = Fill(&measure, buckets);
  Writer write(layout);
  EXPECT_EQ(Fill(&write, buckets), layout);
  EXPECT_EQ(write.output().size(), layout.bytes());
  return write.output();
}

Items Numbered(size_t count, size_t value_bytes) {
  Items items;
  for (size_t i = 0; i < count; ++i) {
    std::string key = std::to_string(i);
    key.insert(0, 8 - key.size(), '0');
    items[key] = std::string(value_bytes, static_cast<char>('a' + i % 26));
  }
  return items;
}

// False if the reader refuses anything.
bool Read(std::string_view file, Buckets* buckets, std::string* error) {
  Reader reader;
  if (!reader.Open(file, error)) return false;
  for (auto& [name, items] : *buckets) {
    const auto visit = [&items = items](std::string_view key, std::string_view value) {
      return items.emplace(key, value).second;
    };
    if (!reader.Scan(name, error, visit)) return false;
  }
  return true;
}

TEST(Bbolt, WhatIsWrittenIsRead) {
  // Of no leaf, one, several, and branches of branches; of values that fill pages, and are longer than one.
  for (const auto& [count, value_bytes] : std::map<size_t, size_t>{
           {0, 0}, {1, 0}, {100, 10}, {1000, 0}, {101, 3000}, {30, 4096}, {12, 1000000}, {40001, 1000}}) {
    const Buckets written = {{"empty", {}}, {"full", Numbered(count, value_bytes)}, {"other", {{"k", "v"}}}};

    const std::string file = FileOf(written);
    Buckets read = {{"empty", {}}, {"full", {}}, {"other", {}}};
    std::string error;

    ASSERT_TRUE(Read(file, &read, &error)) << count << " items: " << error;
    EXPECT_TRUE(read == written) << count << " items";
  }
}

TEST(Bbolt, AScanContinuesAfterAnyKey) {
  const Items items = Numbered(1500, 1000);  // The tree has three levels.
  const std::string file = FileOf({{"b", items}});
  Reader reader;
  std::string error;
  ASSERT_TRUE(reader.Open(file, &error));
  const auto find_next = [&](const std::string& after) {
    std::string next;
    EXPECT_TRUE(reader.ScanAfter("b", after, &error, [&next](std::string_view key, std::string_view) {
      next = key;
      return false;
    }));
    return next;
  };
  std::string previous;
  for (const auto& [key, value] : items) {
    ASSERT_EQ(find_next(previous), key);
    ASSERT_EQ(find_next(previous + " is missing"), key);
    previous = key;
  }
  EXPECT_EQ(find_next(previous), "");
}

TEST(Bbolt, AScanEndsWhenItIsTold) {
  const std::string file = FileOf({{"b", Numbered(5000, 100)}});
  Reader reader;
  std::string error;
  int visited = 0;

  ASSERT_TRUE(reader.Open(file, &error)) << error;
  ASSERT_TRUE(reader.Scan("b", &error, [&](auto, auto) { return ++visited < 3; })) << error;
  EXPECT_EQ(visited, 3);
  EXPECT_FALSE(reader.Scan("c", &error, [](auto, auto) { return true; }));
  EXPECT_EQ(error, "there is no bucket \"c\"");
}

TEST(Bbolt, EitherMetaPageIsEnough) {
  const Buckets written = {{"b", Numbered(200, 100)}};
  for (const size_t damaged : {size_t{0}, kPageBytes}) {
    std::string file = FileOf(written);
    file[damaged + kHeadBytes + 20] ^= 1;
    Buckets read = {{"b", {}}};
    std::string error;

    EXPECT_TRUE(Read(file, &read, &error)) << error;
    EXPECT_TRUE(read == written);
  }
}

TEST(Bbolt, SaysWhatIsWrongWithAFile) {
  const std::string file = FileOf({{"b", Numbered(5000, 100)}});
  const size_t root = file.size() - kPageBytes, leaf = 2 * kPageBytes;
  const auto error_of = [&](size_t at, char byte) {
    std::string damaged = file, error;
    damaged[at] = byte;
    Buckets read = {{"b", {}}};
    EXPECT_FALSE(Read(damaged, &read, &error)) << at;
    return error;
  };
  std::string error;
  Buckets none;

  EXPECT_FALSE(Read("", &none, &error));
  EXPECT_EQ(error, "the file is not a bbolt database, or both of its meta pages are damaged");
  EXPECT_FALSE(Read(std::string_view(file).substr(0, file.size() - 1), &none, &error));
  EXPECT_EQ(error.substr(0, 21), "the file is truncated");
  EXPECT_EQ(error_of(leaf, 9), "page 2 has the wrong page number in its header");
  EXPECT_EQ(error_of(leaf + 8, kMetaPage), "page 2 is neither branch nor leaf");
  EXPECT_EQ(error_of(leaf + 11, 0x7f), "page 2 has too many elements");
  EXPECT_EQ(error_of(leaf + 15, 1), "page 2 extends past the end of the file");
  EXPECT_EQ(error_of(leaf + kHeadBytes + 11, 1),
            "page 2 has an element that extends past the end of the page");
  EXPECT_EQ(error_of(root + kHeadBytes, 0).substr(5 + std::to_string(root / kPageBytes).size()),
            " has a key outside any bucket");
}

// No byte of a file can lead a reader out of it, or into a loop.
TEST(Bbolt, AnyDamagedByteIsSurvived) {
  const std::string file = FileOf({{"a", Numbered(80, 100)}, {"b", Numbered(3, 5000)}});
  for (size_t at = 0; at < file.size(); at += at % kPageBytes < 700 ? 1 : 61) {
    constexpr int kChanges[] = {1, 0x80, 0xff};
    for (size_t i = 0; i < ScaleToTier(std::size(kChanges)); ++i) {
      const int change = kChanges[(at + i) % std::size(kChanges)];
      std::string damaged = file, error;
      damaged[at] = static_cast<char>(damaged[at] ^ change);
      Buckets read = {{"a", {}}, {"b", {}}};
      EXPECT_TRUE(Read(damaged, &read, &error) || !error.empty());
    }
  }
}

TEST(Bbolt, ATreeThatLeadsBackToItselfEnds) {
  std::string file = FileOf({{"b", Numbered(5000, 100)}});
  Reader reader;
  std::string error;
  size_t branch = kPageBytes * 2;
  while (file[branch + 8] != kBranchPage) branch += kPageBytes;
  file[branch + kHeadBytes + 8] = static_cast<char>(branch / kPageBytes);  // Its first child is itself.

  ASSERT_TRUE(reader.Open(file, &error)) << error;
  EXPECT_FALSE(reader.Scan("b", &error, [](auto, auto) { return true; }));
  EXPECT_NE(error.find("is in the tree twice"), std::string::npos) << error;
}

}  // namespace
}  // namespace keyway::bbolt

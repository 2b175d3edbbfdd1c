// SPDX-License-Identifier: Apache-2.0
//
// A merge rewrites gigabytes. If it has to get most of them from the disk, nobody has needed them for long: then neither
// what it reads nor what it writes stays in the page cache, where it would push out what is in use. One of tables that
// are in memory leaves its own there.
#pragma once

#include <rocksdb/env.h>
#include <rocksdb/listener.h>

#include <memory>

namespace keyway::storage_rocksdb {

// Runs a job of RocksDB on the calling thread, as a merge.
void RunMerge(void (*function)(void*), void* argument);

// The same files, but that a cold merge takes them out of the page cache as it goes. [any]
std::unique_ptr<rocksdb::RandomAccessFile> DroppedByColdMerges(
    std::unique_ptr<rocksdb::RandomAccessFile> file);
std::unique_ptr<rocksdb::WritableFile> DroppedByColdMerges(std::unique_ptr<rocksdb::WritableFile> file);

// Takes the tables that a small merge has replaced out of the page cache. RocksDB deletes none that is younger than a
// merge which still runs: beside a long one they would come to gigabytes. Only advice, so a failure is none. [any]
void UncacheReplacedTables(const rocksdb::CompactionJobInfo& merge);

}  // namespace keyway::storage_rocksdb

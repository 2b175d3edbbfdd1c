// SPDX-License-Identifier: Apache-2.0
//
// A TLS session on a non-blocking socket, which sends many records with one system call and never raises SIGPIPE.
// Handshakes, reads and the shutdown use OpenSSL's functions. Application data must go through Write().
#pragma once

#include <openssl/ssl.h>
#include <sys/types.h>
#include <sys/uio.h>

#include <cstddef>
#include <span>

namespace keyway::tls_socket {

// The most plaintext in one system call. UnsentBytes() never exceeds its encrypted size.
inline constexpr size_t kBatchBytesMax = size_t{8} * SSL3_RT_MAX_PLAIN_LENGTH;

// Makes a server choose AES-128-GCM for TLS 1.3, as etcd does. It is a quarter faster than OpenSSL's first choice,
// AES-256-GCM. Has no effect if an option or the system has changed the list of TLS 1.3 suites.
void PreferAes128(SSL_CTX* context);

// Connects the session to `fd`, which stays the caller's to close. Throws std::bad_alloc without memory.
void Attach(SSL* ssl, int fd);

// Sends the unsent records, then encrypts and sends `pieces` until the socket is full. Returns the number of bytes taken
// from `pieces`, which is 0 only if they are empty and nothing is unsent. Errors: -EAGAIN if nothing could be taken,
// -EPROTO if the session failed (see OpenSSL's error queue), or the socket's negated errno.
[[nodiscard]] ssize_t Write(SSL* ssl, std::span<const iovec> pieces);

// Returns the size of the records that wait for the socket. If it is not 0, call Write() when the socket is writable.
[[nodiscard]] size_t UnsentBytes(const SSL* ssl);

}  // namespace keyway::tls_socket

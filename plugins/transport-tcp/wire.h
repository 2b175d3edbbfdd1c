// SPDX-License-Identifier: Apache-2.0
//
// The format on the wire. Everything that travels is a message with a 16-byte header, little-endian:
//
//   0   4  magic      "KWF1"
//   4   2  version    of the protocol: kVersion
//   6   1  kind       Kind
//   7   1  lane       KW_LANE_; 0 for all kinds but kData and kPart. In kHello and kWelcome: kFeature bits
//   8   4  size       bytes of the payload
//   12  4  checksum   CRC-32C of bytes 0..11, then the payload
//   16  .. payload
//
// The dialer opens with kHello and sends nothing else until the acceptor's kWelcome; a kRefuse ends the
// connection. After that the dialer sends kData, kPart, kPing and kZstd, the acceptor kPong, kMine and kAllowZstd.
//
//   kHello    token hash (8, FNV-1a of the token), sender id (8), target id (8, 0: any), token text
//   kWelcome  acceptor id (8), the number that it gives this connection (8)
//   kRefuse   acceptor id (8), reason (UTF-8 text)
//   kData     the frame: head, then body
//   kPing     the sender's clock (8), returned unchanged in kPong
//   kPart     the beginning of a frame: the next message of its lane goes on with it. Frames of the other lane may come
//             between, so that on a slow link heartbeats do not wait for a frame of a megabyte
//   kMine     the number (8) that the dialer gave the connection which the acceptor has dialled to it
//   kAllowZstd  nothing. From now on the dialer may send kZstd
//   kZstd     the next blocks of the connection's one zstd frame, which never ends. They expand to a batch of whole kData,
//             kPart and kPing messages, with their headers. Uncompressed messages may come between, and bypass the stream
//
// Both ends announce kFeatureZstd whatever their option says. The acceptor sends kAllowZstd only once it believes the sender
// id, because a stream takes memory. A dialer without the feature would close the connection at that message, and so gets none:
// its frames must reach the kernel, which tells the operator that the member's release is too old.
//
// The sender id is a claim. It is believed once whoever answers at the address of that member says kMine with
// the number of the connection. Until then, little is read of it.
//
// Failure cases: a wrong magic, an unknown kind, a size over the limit of the kind or a wrong checksum
// closes the connection, since the stream has no other place to find the next message at. So does a kZstd that was not
// allowed, or does not expand to a valid batch. The magic and
// the place of `version` and `kind` never change, so that a later version can be refused by name.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>

namespace keyway::transport_tcp {

inline constexpr uint32_t kMagic = 0x3146574Bu;
inline constexpr uint16_t kVersion = 1;
inline constexpr size_t kHeaderBytes = 16;
inline constexpr uint32_t kFrameBytesMax = 36u << 20;  // Of a frame.
inline constexpr uint32_t kGreetingBytesMax = 2048;    // Payload of every other kind but kPart and kZstd.
inline constexpr size_t kTokenBytesMax = 1024;
inline constexpr size_t kPartBytes = 64u << 10;  // A larger payload is sent in parts of this.

inline constexpr uint8_t kFeatureZstd = 1;
inline constexpr size_t kBatchBytesMax = kHeaderBytes + kPartBytes;  // The expanded size of one kZstd.
inline constexpr uint32_t kZstdBytesMax = 66u << 10;                 // Its payload.
inline constexpr int kZstdWindowLog = 18;

enum class Kind : uint8_t {
  kHello = 1,
  kWelcome = 2,
  kRefuse = 3,
  kData = 4,
  kPing = 5,
  kPong = 6,
  kMine = 7,
  kPart = 8,
  kAllowZstd = 9,
  kZstd = 10
};

struct Header {
  uint16_t version = kVersion;
  Kind kind = Kind::kData;
  uint8_t lane = 0;
  uint32_t size = 0;
};

// Writes the header with a checksum of zero; SetChecksum completes it.
void WriteHeader(const Header& header, char* out);
// Sets the checksum field of a header from the CRC over its first 12 bytes and the payload.
void SetChecksum(char* header, uint32_t checksum);
// Writes the header and its checksum in front of a payload that is already at `out + kHeaderBytes`.
void WriteSealedHeader(const Header& header, char* out);

enum class ParseResult { kNeedMore, kMessage, kBad };

struct Message {
  Header header;
  std::string_view payload;  // Points into the parsed bytes.
  size_t bytes = 0;          // Header and payload.
};

// Parses the first message of `bytes`. kNeedMore: `message->bytes` is how many bytes it will need, at
// least. kBad: `*error` says why; the text is static. `data_bytes_max` bounds the payload of kData, kPart and kZstd.
ParseResult Parse(std::string_view bytes, uint32_t data_bytes_max, Message* message, const char** error);

// A whole message, for all kinds but kData.
std::string Encode(Kind kind, std::string_view payload, uint16_t version = kVersion, uint8_t features = 0);

struct Hello {
  uint64_t token_hash = 0;
  uint64_t sender = 0;
  uint64_t target = 0;
  std::string_view token;
};
std::string EncodeHello(std::string_view token, uint64_t sender, uint64_t target);
bool DecodeHello(std::string_view payload, Hello* out);

// `number` is 0 if there is none.
std::string EncodeWelcome(uint64_t acceptor, uint64_t number);
bool DecodeWelcome(std::string_view payload, uint64_t* acceptor, uint64_t* number);
std::string EncodeRefusal(uint64_t acceptor, std::string_view reason);
bool DecodeRefusal(std::string_view payload, uint64_t* acceptor, std::string_view* reason);

// kPing, kPong and kMine.
std::string EncodeNumber(Kind kind, uint64_t number);
bool DecodeNumber(std::string_view payload, uint64_t* number);

uint64_t HashToken(std::string_view token);

}  // namespace keyway::transport_tcp

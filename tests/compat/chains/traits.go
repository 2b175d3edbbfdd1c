// SPDX-License-Identifier: Apache-2.0

package main

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509/pkix"
	"encoding/asn1"
	"math/big"
	"net"
	"net/netip"
	"strings"
	"time"
)

// A trait changes one certificate of a chain. Nothing here says whether the result is valid: Go decides that.
type trait struct {
	name  string
	apply func(*certificate)
}

var (
	subjectKeyID      = oid{2, 5, 29, 14}
	keyUsage          = oid{2, 5, 29, 15}
	alternativeNames  = oid{2, 5, 29, 17}
	basicConstraints  = oid{2, 5, 29, 19}
	nameConstraints   = oid{2, 5, 29, 30}
	policies          = oid{2, 5, 29, 32}
	policyMappings    = oid{2, 5, 29, 33}
	authorityKeyID    = oid{2, 5, 29, 35}
	policyConstraints = oid{2, 5, 29, 36}
	extendedKeyUsage  = oid{2, 5, 29, 37}
	inhibitAnyPolicy  = oid{2, 5, 29, 54}
)

func ipName(address string) []byte { return tagged(7, netip.MustParseAddr(address).AsSlice()) }

// parseName encodes a text such as "DNS:a.example" or "IP:10.0.0.0/8".
func parseName(text string) []byte {
	kind, value, _ := strings.Cut(text, ":")
	switch kind {
	case "IP":
		prefix, err := netip.ParsePrefix(value)
		if err != nil {
			return ipName(value)
		}
		return tagged(7, append(prefix.Addr().AsSlice(), net.CIDRMask(prefix.Bits(), prefix.Addr().BitLen())...))
	case "directory":
		return nested(4, encodeName(value, asn1.TagUTF8String))
	}
	return tagged(map[string]int{"email": 1, "DNS": 2, "URI": 6}[kind], []byte(value))
}

func withExtension(name string, id oid, isCritical bool, value []byte) trait {
	if isCritical {
		name = "critical " + name
	}
	return trait{name, func(c *certificate) { c.set(id, isCritical, value) }}
}

func withName(text string) trait {
	return withExtension("SAN "+text, alternativeNames, false, sequence(ipName("127.0.0.1"), parseName(text)))
}

func withConstraint(excludes bool, text string, isCritical bool) trait {
	if excludes {
		return withExtension("excludes "+text, nameConstraints, isCritical, sequence(nested(1, sequence(parseName(text)))))
	}
	return withExtension("permits "+text, nameConstraints, isCritical, sequence(nested(0, sequence(parseName(text)))))
}

var names = []string{
	"DNS:a.example", "DNS:B.A.Example", "DNS:ba.example", "DNS:*.example", "DNS:*.a.example", "DNS:a.example.", "DNS:a..example",
	"DNS:a_b.example", "DNS:", "DNS:ä.example", "IP:10.1.2.3", "IP:::1", "IP:::ffff:10.1.2.3", "email:u@a.example",
	"email:U@A.example", "email:u@b.a.example", "email:a.example", "URI:spiffe://a.example/x", "URI:https://u@b.a.example:1/x?%",
	"URI:urn:a:b", "URI:https://10.1.2.3/", "URI:https://[::1]/", "URI:https://a.example./", "URI:https://a example/",
	"URI:https://a.example:x/", "URI:https://a.example/%zz", "URI:1a:b", "directory:a",
}

var constraints = []string{
	"DNS:a.example", "DNS:.a.example", "DNS:example", "DNS:", "DNS:a.example.", "IP:127.0.0.0/8", "IP:10.9.9.9/8", "IP:0.0.0.0/0",
	"IP:::/0", "email:a.example", "email:u@a.example", "email:.a.example", "URI:a.example", "URI:.a.example", "URI:10.1.2.3",
	"directory:a",
}

// Generating RSA keys is slow, so the certificates take turns with a few.
func withRsaKey(name string, bits int, then func(*certificate)) trait {
	var keys [4]*rsa.PrivateKey
	turn := 0
	return trait{name, func(c *certificate) {
		turn = (turn + 1) % len(keys)
		if keys[turn] == nil {
			keys[turn] = must(rsa.GenerateKey(rand.Reader, bits))
		}
		c.key = keys[turn]
		then(c)
	}}
}

func listKeyTraits() []trait {
	unchanged := func(*certificate) {}
	rsaKey := withRsaKey("RSA 2048", 2048, unchanged)
	signedBy := func(name string, hash crypto.Hash, saltLength int) trait {
		return trait{name, func(c *certificate) {
			rsaKey.apply(c.issuer)
			c.hash, c.saltLength = hash, saltLength
		}}
	}
	traits := []trait{
		rsaKey, withRsaKey("RSA 1024", 1024, unchanged),
		withRsaKey("RSA key without parameters", 1024, func(c *certificate) {
			c.editKey = func(key *publicKeyInfo) { key.Algorithm.Parameters = asn1.RawValue{} }
		}),
		{"P-384", func(c *certificate) { c.key = newKey(elliptic.P384()) }},
		{"P-521", func(c *certificate) { c.key = newKey(elliptic.P521()) }},
		{"issuer with P-224", func(c *certificate) { c.issuer.key = newKey(elliptic.P224()) }},
		{"Ed25519", func(c *certificate) { c.key = ed25519.NewKeyFromSeed([]byte(rand.Text() + "123456")) }},
		{"compressed point", func(c *certificate) {
			c.editKey = func(key *publicKeyInfo) {
				if _, isCurve := c.key.(*ecdsa.PrivateKey); isCurve {
					point := key.Key.Bytes
					key.Key = bitString(append([]byte{2 + point[len(point)-1]&1}, point[1:1+len(point)/2]...))
				}
			}
		}},
		{"forged", func(c *certificate) { c.isForged = true }},
		signedBy("RSA with SHA-1", crypto.SHA1, 0), signedBy("RSA with SHA-224", crypto.SHA224, 0),
		signedBy("RSA with SHA-512", crypto.SHA512, 0), signedBy("PSS", crypto.SHA256, 32),
		signedBy("PSS with a short salt", crypto.SHA256, 24),
	}
	for _, hash := range []crypto.Hash{crypto.SHA1, crypto.SHA224, crypto.SHA384, crypto.SHA512} {
		traits = append(traits, trait{hash.String(), func(c *certificate) { c.hash = hash }})
	}
	return traits
}

func listFieldTraits() []trait {
	return []trait{
		{"ordinary", func(*certificate) {}},
		{"expired", func(c *certificate) { c.notAfter = time.Now().Add(-time.Minute) }},
		{"not yet valid", func(c *certificate) { c.notBefore = time.Now().Add(time.Hour) }},
		{"from 1960 to 9999", func(c *certificate) {
			c.notBefore, c.notAfter = time.Date(1960, 1, 1, 0, 0, 0, 0, time.UTC), time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC)
		}},
		{"version 1", func(c *certificate) { c.version = 1 }},
		{"version 2", func(c *certificate) { c.version = 2 }},
		{"serial 0", func(c *certificate) { c.serial = new(big.Int) }},
		{"negative serial", func(c *certificate) { c.serial = new(big.Int).Neg(c.serial) }},
		{"long serial", func(c *certificate) { c.serial = new(big.Int).Lsh(c.serial, 200) }},
		{"printable name", func(c *certificate) { c.nameType, c.name = asn1.TagPrintableString, c.name+" *&" }},
		{"unprintable name", func(c *certificate) { c.nameType, c.name = asn1.TagPrintableString, c.name+"_" }},
		{"issuer in another string type", func(c *certificate) { c.issuerNameType = asn1.TagPrintableString }},
		{"name of its issuer", func(c *certificate) { c.name = c.issuer.name }},
		{"no basic constraints", func(c *certificate) { c.remove(basicConstraints) }},
		{"only keyCertSign", func(c *certificate) {
			c.remove(basicConstraints)
			c.set(keyUsage, true, encode(asn1.BitString{Bytes: []byte{0x04}, BitLength: 6}))
		}},
		{"repeated extension", func(c *certificate) {
			unknown := pkix.Extension{Id: oid{1, 2, 3}, Value: asn1.NullBytes}
			c.extensions = append(c.extensions, unknown, unknown)
		}},
		{"key identifiers", func(c *certificate) {
			c.issuer.set(subjectKeyID, false, encode(c.issuer.keyID()))
			c.set(authorityKeyID, false, sequence(tagged(0, c.issuer.keyID())))
		}},
		{"other key identifier", func(c *certificate) {
			c.issuer.set(subjectKeyID, false, encode(c.issuer.keyID()))
			c.set(authorityKeyID, false, sequence(tagged(0, []byte("other"))))
		}},
		{"other serial of the issuer", func(c *certificate) {
			c.set(authorityKeyID, false, sequence(nested(1, parseName("directory:"+c.issuer.issuer.name)), tagged(2, []byte{7})))
		}},
	}
}

func listPolicyTraits() []trait {
	policy := func(arcs ...int) []byte { return sequence(encode(oid(arcs))) }
	mapping := func(from oid) []byte { return sequence(sequence(encode(from), encode(oid{1, 2, 2}))) }
	return []trait{
		withExtension("policy 1", policies, true, sequence(policy(1, 2, 1))),
		withExtension("policy 2", policies, false, sequence(policy(1, 2, 2))),
		withExtension("any policy", policies, false, sequence(policy(2, 5, 29, 32, 0))),
		withExtension("repeated policy", policies, false, sequence(policy(1, 2, 1), policy(1, 2, 1))),
		withExtension("policy required", policyConstraints, true, sequence(tagged(0, []byte{0}))),
		withExtension("policy required later", policyConstraints, true, sequence(tagged(0, []byte{2}))),
		withExtension("policy 1 mapped to 2", policyMappings, true, mapping(oid{1, 2, 1})),
		withExtension("any policy mapped", policyMappings, false, mapping(oid{2, 5, 29, 32, 0})),
		withExtension("policy required, mapping inhibited", policyConstraints, true, sequence(tagged(0, []byte{0}), tagged(1, []byte{0}))),
		withExtension("any policy inhibited later", inhibitAnyPolicy, true, encode(1)),
		withExtension("any policy inhibited", inhibitAnyPolicy, true, encode(0)),
	}
}

func listExtensionTraits() []trait {
	usage := func(arc int) []byte { return encode(oid{1, 3, 6, 1, 5, 5, 7, 3, arc}) }
	bits := func(first byte) []byte { return encode(bitString([]byte{first})) }
	traits := []trait{
		withExtension("CA:FALSE", basicConstraints, true, sequence()),
		withExtension("CA:TRUE", basicConstraints, false, sequence(encode(true))),
		withExtension("pathlen 0", basicConstraints, true, sequence(encode(true), encode(0))),
		withExtension("pathlen 1", basicConstraints, true, sequence(encode(true), encode(1))),
		withExtension("pathlen -1", basicConstraints, true, sequence(encode(true), encode(-1))),
		withExtension("pathlen without CA", basicConstraints, true, sequence(encode(0))),
		withExtension("malformed basic constraints", basicConstraints, false, asn1.NullBytes),
		withExtension("digitalSignature", keyUsage, true, bits(0x80)),
		withExtension("keyEncipherment", keyUsage, true, bits(0x20)),
		withExtension("keyCertSign", keyUsage, true, bits(0x04)),
		withExtension("empty key usage", keyUsage, true, bits(0)),
		withExtension("serverAuth", extendedKeyUsage, true, sequence(usage(1))),
		withExtension("clientAuth", extendedKeyUsage, false, sequence(usage(2))),
		withExtension("both usages", extendedKeyUsage, false, sequence(usage(1), usage(2))),
		withExtension("codeSigning", extendedKeyUsage, false, sequence(usage(3))),
		withExtension("any usage", extendedKeyUsage, false, sequence(encode(oid{2, 5, 29, 37, 0}))),
		withExtension("server gated crypto", extendedKeyUsage, false, sequence(encode(oid{2, 16, 840, 1, 113730, 4, 1}))),
		withExtension("empty extended key usage", extendedKeyUsage, false, sequence()),
		withExtension("empty name constraints", nameConstraints, false, sequence()),
		withExtension("mask with a gap", nameConstraints, false, sequence(nested(1, sequence(tagged(7, []byte{9, 0, 0, 0, 255, 0, 255, 0}))))),
		withExtension("SAN of five bytes", alternativeNames, false, sequence(ipName("127.0.0.1"), tagged(7, []byte("12345")))),
		withExtension("SAN of another address", alternativeNames, false, sequence(ipName("127.0.0.2"))),
		withExtension("address as a DNS SAN", alternativeNames, false, sequence(parseName("DNS:127.0.0.1"))),
		withConstraint(false, "DNS:a.example", true), withConstraint(false, "IP:10.0.0.0/8", true),
		withConstraint(false, "directory:a", true), withName("DNS:b.example"),
	}
	for _, isCritical := range []bool{false, true} {
		traits = append(traits,
			withExtension("unknown extension", oid{1, 2, 3}, isCritical, asn1.NullBytes),
			withExtension("Netscape type email", oid{2, 16, 840, 1, 113730, 1, 1}, isCritical, bits(0x20)),
			withExtension("subject key identifier", subjectKeyID, isCritical, encode([]byte("id"))),
			withExtension("empty authority key identifier", authorityKeyID, isCritical, sequence()),
			withExtension("only a directory SAN", alternativeNames, isCritical, sequence(parseName("directory:a"))),
			withExtension("CRL location", oid{2, 5, 29, 31}, isCritical, sequence(sequence(nested(0, nested(0, parseName("URI:http://a.example/")))))),
			withExtension("OCSP location", oid{1, 3, 6, 1, 5, 5, 7, 1, 1}, isCritical,
				sequence(sequence(encode(oid{1, 3, 6, 1, 5, 5, 7, 48, 1}), parseName("URI:http://a.example/")))))
	}
	return traits
}

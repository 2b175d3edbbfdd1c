// SPDX-License-Identifier: Apache-2.0

package main

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha1"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"math/big"
	"slices"
	"time"
)

type oid = asn1.ObjectIdentifier

// A certificate is encoded by hand, because crypto/x509 refuses to create most of the faulty ones.
type certificate struct {
	version             int
	serial              *big.Int
	name                string
	nameType            int // The ASN.1 string type of the subject.
	issuerNameType      int // If it is not 0, the issuer is encoded differently from the issuer's subject.
	notBefore, notAfter time.Time
	key                 crypto.Signer
	editKey             func(*publicKeyInfo)
	hash                crypto.Hash
	saltLength          int // If it is not 0, an RSA issuer signs with PSS.
	isForged            bool
	extensions          []pkix.Extension
	issuer              *certificate
	der                 []byte
}

type publicKeyInfo struct {
	Algorithm pkix.AlgorithmIdentifier
	Key       asn1.BitString
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func encode(value any) []byte { return must(asn1.Marshal(value)) }

func wrap(class, tag int, isCompound bool, parts ...[]byte) []byte {
	return encode(asn1.RawValue{Class: class, Tag: tag, IsCompound: isCompound, Bytes: slices.Concat(parts...)})
}

func sequence(parts ...[]byte) []byte {
	return wrap(asn1.ClassUniversal, asn1.TagSequence, true, parts...)
}

func tagged(tag int, content []byte) []byte {
	return wrap(asn1.ClassContextSpecific, tag, false, content)
}

func nested(tag int, parts ...[]byte) []byte {
	return wrap(asn1.ClassContextSpecific, tag, true, parts...)
}

func bitString(bytes []byte) asn1.BitString {
	return asn1.BitString{Bytes: bytes, BitLength: 8 * len(bytes)}
}

func encodeName(commonName string, stringType int) []byte {
	attribute := sequence(encode(oid{2, 5, 4, 3}), wrap(asn1.ClassUniversal, stringType, false, []byte(commonName)))
	return sequence(wrap(asn1.ClassUniversal, asn1.TagSet, true, attribute))
}

func newKey(curve elliptic.Curve) crypto.Signer { return must(ecdsa.GenerateKey(curve, rand.Reader)) }

// newCertificate returns an ordinary certificate, which is self-signed if issuer is nil.
func newCertificate(name string, issuer *certificate, isCA bool) *certificate {
	c := &certificate{
		version: 3, serial: must(rand.Int(rand.Reader, big.NewInt(1<<62))), name: name, nameType: asn1.TagUTF8String,
		notBefore: time.Now().Add(-time.Hour), notAfter: time.Now().Add(24 * time.Hour),
		key: newKey(elliptic.P256()), hash: crypto.SHA256, issuer: issuer,
	}
	if issuer == nil {
		c.issuer = c
	}
	if isCA {
		c.set(basicConstraints, true, sequence(encode(true)))
	} else {
		c.set(alternativeNames, false, sequence(ipName("127.0.0.1")))
	}
	return c
}

// renew returns a copy with the same name and key, and another serial number.
func (c *certificate) renew() *certificate {
	renewed := *c
	renewed.serial = new(big.Int).Add(c.serial, big.NewInt(1))
	renewed.extensions = slices.Clone(c.extensions)
	if c.issuer == c {
		renewed.issuer = &renewed
	}
	return &renewed
}

func (c *certificate) remove(id oid) {
	c.extensions = slices.DeleteFunc(c.extensions, func(one pkix.Extension) bool { return one.Id.Equal(id) })
}

func (c *certificate) set(id oid, isCritical bool, value []byte) {
	c.remove(id)
	c.extensions = append(c.extensions, pkix.Extension{Id: id, Critical: isCritical, Value: value})
}

func (c *certificate) keyID() []byte {
	digest := sha1.Sum(must(x509.MarshalPKIXPublicKey(c.key.Public())))
	return digest[:]
}

// chooseAlgorithm returns the encoded signature algorithm, and the options with which the issuer signs.
func (c *certificate) chooseAlgorithm() ([]byte, crypto.SignerOpts) {
	index := slices.Index([]crypto.Hash{crypto.SHA1, crypto.SHA224, crypto.SHA256, crypto.SHA384, crypto.SHA512}, c.hash)
	switch c.issuer.key.(type) {
	case ed25519.PrivateKey:
		return sequence(encode(oid{1, 3, 101, 112})), crypto.Hash(0)
	case *rsa.PrivateKey:
		pkcs1 := func(arc int) []byte { return encode(oid{1, 2, 840, 113549, 1, 1, arc}) }
		if c.saltLength == 0 || c.hash != crypto.SHA256 {
			return sequence(pkcs1([]int{5, 14, 11, 12, 13}[index]), asn1.NullBytes), c.hash
		}
		digest := sequence(encode(oid{2, 16, 840, 1, 101, 3, 4, 2, 1}), asn1.NullBytes)
		parameters := sequence(nested(0, digest), nested(1, sequence(pkcs1(8), digest)), nested(2, encode(c.saltLength)))
		return sequence(pkcs1(10), parameters), &rsa.PSSOptions{Hash: c.hash, SaltLength: c.saltLength}
	}
	if c.hash == crypto.SHA1 {
		return sequence(encode(oid{1, 2, 840, 10045, 4, 1})), c.hash
	}
	return sequence(encode(oid{1, 2, 840, 10045, 4, 3, index})), c.hash
}

// encode signs the certificate at its first call.
func (c *certificate) encode() []byte {
	if c.der != nil {
		return c.der
	}
	var key publicKeyInfo
	must(asn1.Unmarshal(must(x509.MarshalPKIXPublicKey(c.key.Public())), &key))
	if c.editKey != nil {
		c.editKey(&key)
	}
	issuerNameType := c.issuer.nameType
	if c.issuerNameType != 0 {
		issuerNameType = c.issuerNameType
	}
	var version, extensions []byte
	if c.version > 1 {
		version = nested(0, encode(c.version-1))
	}
	if c.version > 1 && len(c.extensions) > 0 {
		extensions = nested(3, encode(c.extensions))
	}
	algorithm, options := c.chooseAlgorithm()
	body := sequence(version, encode(c.serial), algorithm, encodeName(c.issuer.name, issuerNameType),
		sequence(encode(c.notBefore.UTC()), encode(c.notAfter.UTC())), encodeName(c.name, c.nameType), encode(key), extensions)
	signed := body
	if c.isForged {
		signed = []byte("something else")
	}
	signature := must(crypto.SignMessage(c.issuer.key, rand.Reader, signed, options))
	c.der = sequence(body, algorithm, encode(bitString(signature)))
	return c.der
}

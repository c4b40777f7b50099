package checksums

import (
	"bytes"
	"context"
	"fmt"
	"slices"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/proxy/importing/fetch"

	"github.com/ProtonMail/go-crypto/openpgp"
	"github.com/ProtonMail/go-crypto/openpgp/packet"
)

// The tags of packets, from RFC 4880.
const (
	signatureTag  = 2
	secretKeyTag  = 5
	publicKeyTag  = 6
	compressedTag = 8
	literalTag    = 11
)

// readKeyrings returns the keys and the revocations of all files together.
func (s search) readKeyrings(ctx context.Context) (k keyring, err error) {
	for _, name := range s.Keyrings {
		at, err := parsePlace(name)
		if err != nil {
			return k, err
		}
		//mutate:false TestKeyringsComeFromFilesOrOverTLS
		if at.Scheme == "http" { // the client also refuses a redirect from https to http
			return k, imageapi.Errorf(imageapi.Usage, "anybody on the way can replace keys that come over plain HTTP; "+
				"use an https:// URL, or a file whose fingerprint you have checked")
		}
		file, _, err := s.read(ctx, at, fetch.Options{})
		if err != nil {
			return k, err
		}
		if err := k.add(file); err != nil {
			return k, fmt.Errorf("%s%s %w", at.Host, at.Path, err)
		}
		if hasDamagedBlock(file) {
			s.warnf("%s%s has a damaged block, which may be a key or a revocation; the block is ignored", at.Host, at.Path)
		}
	}
	if len(s.Keyrings) > 0 && len(k.EntityList) == 0 {
		return k, imageapi.Errorf(imageapi.Usage, "there is a revocation certificate, but no key")
	}
	return k, nil
}

// add reads keys as gpg --export writes them, with or without --armor, and revocation certificates. It skips the keys that the
// library can't read. The error completes a sentence about the file.
func (k *keyring) add(file []byte) error {
	before := len(k.EntityList) + len(k.revoked)
	for _, part := range splitFile(file) {
		for _, packets := range splitKeys(part) {
			k.addKey(packets)
		}
	}
	switch {
	case len(k.EntityList)+len(k.revoked) > before:
		return nil
	case bytes.HasPrefix(file, []byte("untrusted comment:")):
		return imageapi.Errorf(imageapi.Usage, "is a key of signify or minisign, but only OpenPGP is supported; "+
			"verify the list with that program, and leave out --keyring")
	}
	return imageapi.Errorf(imageapi.Usage, "has no usable OpenPGP key; write the file with gpg --export")
}

// hasDamagedBlock reports whether an armored block has no end, or no complete packet.
func hasDamagedBlock(file []byte) bool {
	blocks := slices.DeleteFunc(unarmor(file), func(block []byte) bool { return len(splitKeys(block)) == 0 })
	return len(blocks) < bytes.Count(decodeText(file), []byte("-----BEGIN"))
}

// splitFile returns the packets of the armored blocks, and the data between them. cat joins files of both forms.
func splitFile(file []byte) (parts [][]byte) {
	for _, between := range armoredBlock.Split(string(file), -1) {
		parts = append(parts, bytes.TrimLeft([]byte(between), "\r\n"))
	}
	if armoredBlock.Match(decodeText(file)) {
		parts = append(parts, unarmor(file)...)
	}
	return parts
}

// splitKeys returns the packets of each key. Packets before the first key are a group of their own.
func splitKeys(data []byte) (groups [][]*packet.OpaquePacket) {
	for packets := packet.NewOpaqueReader(bytes.NewReader(data)); ; {
		p, err := packets.Next()
		if err != nil {
			return groups
		}
		if groups == nil || p.Tag == publicKeyTag || p.Tag == secretKeyTag {
			groups = append(groups, nil)
		}
		groups[len(groups)-1] = append(groups[len(groups)-1], p)
	}
}

// addKey keeps revocations away from the library, which ignores a certificate or drops the key before it. A revocation needs no
// verification: the user trusts the file, and a damaged certificate must not make its key valid.
func (k *keyring) addKey(packets []*packet.OpaquePacket) {
	var key bytes.Buffer
	var issuers []uint64
	for _, p := range packets {
		if issuer, ok := parseRevocation(p); ok {
			issuers = append(issuers, issuer)
		} else {
			_ = p.Serialize(&key) // a buffer accepts all data
		}
	}
	entities, _ := openpgp.ReadKeyRing(&key)
	k.EntityList = append(k.EntityList, entities...)
	if len(entities) > 0 && len(packets) > 1 {
		if _, ok := parseRevocation(packets[1]); ok { // at this position, the issuer can be a designated revoker
			issuers[0] = entities[0].PrimaryKey.KeyId
		}
	}
	//mutate:delete TestRevocationCertificatesCountInAnyPlace
	k.revoked = append(k.revoked, issuers...)
}

// parseRevocation returns the id of the key that has issued the revocation of a primary key, or 0 if the packet names none.
func parseRevocation(p *packet.OpaquePacket) (issuer uint64, ok bool) {
	if p.Tag != signatureTag || len(p.Contents) < 2 || packet.SignatureType(p.Contents[1]) != packet.SigTypeKeyRevocation {
		return 0, false
	}
	parsed, _ := p.Parse()
	if s, ok := parsed.(*packet.Signature); ok && s.IssuerKeyId != nil {
		issuer = *s.IssuerKeyId
	}
	return issuer, true
}

package checksums

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"unicode/utf8"

	"github.com/ProtonMail/go-crypto/openpgp"
	"github.com/ProtonMail/go-crypto/openpgp/packet"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/proxy/images/importing/fetch"
	"glimpse/registry/base/usertext"
)

// The tags of packets, from RFC 4880.
const (
	signatureTag    = 2
	secretKeyTag    = 5
	publicKeyTag    = 6
	secretSubkeyTag = 7
	compressedTag   = 8
	literalTag      = 11
	userIDTag       = 13
	publicSubkeyTag = 14
	attributeTag    = 17
)

// newestVersion is that of keys and signatures in RFC 9580.
const newestVersion = 6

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
		isDamaged, err := k.add(file)
		if err != nil {
			return k, fmt.Errorf("%s%s %w", at.Host, at.Path, err)
		}
		if isDamaged {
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
func (k *keyring) add(file []byte) (isDamaged bool, err error) {
	before := len(k.EntityList) + len(k.revoked)
	parts, isDamaged := splitFile(file)
	for _, part := range parts {
		keys := splitKeys(part)
		isDamaged = isDamaged || len(keys) == 0
		for _, packets := range keys {
			isDamaged = !k.addKey(packets) || isDamaged
		}
	}
	switch {
	case len(k.EntityList)+len(k.revoked) > before:
		return isDamaged, nil
	case bytes.HasPrefix(file, []byte("untrusted comment:")):
		return false, imageapi.Errorf(imageapi.Usage, "is a key of signify or minisign, but only OpenPGP is supported; "+
			"verify the list with that program, and leave out --keyring")
	}
	return false, imageapi.Errorf(imageapi.Usage, "has no usable OpenPGP key; write the file with gpg --export")
}

// splitFile returns the packets of the binary parts and of the armored blocks. cat joins files of both forms. Text inside of
// a packet is never a block: anybody can add a signature with any text to a key on a key server.
func splitFile(file []byte) (parts [][]byte, isDamaged bool) {
	for file = usertext.Decode(file); len(file) > 0; {
		file = bytes.TrimLeft(file, " \t\r\n")
		//mutate:replace TestTextInsideOfKeyAddsNoKey n > 0 => n > 0 && !armoredBlock.Match(file)
		if n := lengthOfPackets(file); n > 0 {
			parts, file = append(parts, file[:n]), file[n:]
			isDamaged = isDamaged || len(file) > 0 && file[0] >= utf8.RuneSelf && !bytes.HasPrefix(file, byteOrderMark)
			continue
		}
		at := armoredBlock.FindIndex(file)
		if at == nil {
			return parts, isDamaged || bytes.Contains(file, blockStart)
		}
		start := bytes.LastIndex(file[:at[1]], blockStart) // earlier blocks have no end
		isDamaged = isDamaged || bytes.Contains(file[:start], blockStart)
		parts, file = append(parts, unarmor(file[start:at[1]])...), file[at[1]:]
	}
	return parts, isDamaged
}

var byteOrderMark, blockStart = []byte("\ufeff"), []byte("-----BEGIN")

// lengthOfPackets returns the number of bytes in the complete packets at the start, or 0 for a text.
func lengthOfPackets(data []byte) (n int) {
	rest := bytes.NewReader(data)
	for packets := packet.NewOpaqueReader(rest); !bytes.HasPrefix(data[n:], byteOrderMark); n = len(data) - rest.Len() {
		p, err := packets.Next()
		// Many letters look like the header of a packet. But keys and signatures begin with their version, which is no letter.
		if err != nil || n == 0 && (len(p.Contents) == 0 || p.Contents[0] > newestVersion) {
			break
		}
	}
	return n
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
// verification: the user trusts the file, and a damaged certificate must not make its key valid. The result is false if a
// certificate does not show its key.
func (k *keyring) addKey(packets []*packet.OpaquePacket) (ok bool) {
	var key bytes.Buffer
	subject := &packet.OpaquePacket{} // of the following signatures
	ok = true
	for _, p := range packets {
		if slices.Contains([]uint8{publicKeyTag, secretKeyTag, publicSubkeyTag, secretSubkeyTag, userIDTag, attributeTag}, p.Tag) {
			subject = p
		}
		switch {
		// After a key, the issuer can be a designated revoker or the primary key.
		case isSignatureOfType(p, packet.SigTypeKeyRevocation) && (subject.Tag == publicKeyTag || subject.Tag == secretKeyTag),
			isSignatureOfType(p, packet.SigTypeSubkeyRevocation):
			//mutate:delete TestRevocationsCountForAllSignatures
			k.revoked = append(k.revoked, keyIDOf(subject))
		case isSignatureOfType(p, packet.SigTypeKeyRevocation):
			//mutate:delete TestRevocationCertificatesCountInAnyPlace
			k.revoked = append(k.revoked, keyIDOf(p))
			ok = ok && keyIDOf(p) != 0
		default:
			_ = p.Serialize(&key) // a buffer accepts all data
		}
	}
	entities, _ := openpgp.ReadKeyRing(&key)
	k.EntityList = append(k.EntityList, entities...)
	return ok
}

func isSignatureOfType(p *packet.OpaquePacket, wanted packet.SignatureType) bool {
	if p.Tag != signatureTag {
		return false
	}
	fromType, isVersion3 := bytes.CutPrefix(p.Contents, []byte{3, 5})
	if !isVersion3 && len(fromType) > 0 {
		fromType = fromType[1:]
	}
	return bytes.HasPrefix(fromType, []byte{byte(wanted)})
}

// keyIDOf returns the id of a key or of the issuer of a signature, or else 0.
func keyIDOf(p *packet.OpaquePacket) uint64 {
	switch parsed, _ := p.Parse(); parsed := parsed.(type) {
	case *packet.PublicKey:
		return parsed.KeyId
	case *packet.PrivateKey:
		return parsed.KeyId
	case *packet.Signature:
		if parsed.IssuerKeyId != nil {
			return *parsed.IssuerKeyId
		}
	}
	return 0
}

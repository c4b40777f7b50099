package checksums

import (
	"bytes"
	"crypto"
	"crypto/rsa"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"time"

	"github.com/ProtonMail/go-crypto/openpgp"
	"github.com/ProtonMail/go-crypto/openpgp/clearsign"
	pgperrors "github.com/ProtonMail/go-crypto/openpgp/errors"
	"github.com/ProtonMail/go-crypto/openpgp/packet"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/registry/base/usertext"
)

// signedText is a text with a valid signature.
type signedText struct {
	text  []byte
	by    string        // describes the key
	ahead time.Duration // by which the dates of the signer are in the future
}

var (
	errNotInline   = errors.New("the text has no inline signature")
	errNoSignature = imageapi.Errorf(imageapi.WrongData, "the signature of the list of checksums can't be read")
	errUnknownKey  = errors.New("--keyring does not contain it")
)

// withoutSignature returns the text that an inline signature covers, or else the whole list.
func withoutSignature(list []byte) []byte {
	if text, _, ok := openMessage(list); ok {
		return text
	}
	if block, _ := clearsign.Decode(usertext.Decode(list)); block != nil {
		return block.Plaintext
	}
	return list
}

var spacesAtEnd = regexp.MustCompile(`[ \t]+(\r?\n|$)`)

// restoreLines undoes the changes of editors that the library does not accept in the marks of an inline signature. Such a
// signature does not cover the ends of lines.
func restoreLines(text []byte) []byte {
	if !bytes.Contains(text, []byte("\n")) {
		text = bytes.ReplaceAll(text, []byte("\r"), []byte("\n"))
	}
	return spacesAtEnd.ReplaceAll(text, []byte("$1"))
}

func (k keyring) verifyInline(list []byte) (signedText, error) {
	if text, signatures, ok := openMessage(list); ok {
		return k.verifyDetached(text, signatures)
	}
	list = restoreLines(usertext.Decode(list))
	block, _ := clearsign.Decode(list)
	if block == nil && bytes.Contains(list, []byte("-----BEGIN PGP SIGNED MESSAGE-----")) {
		return signedText{}, errNoSignature
	} else if block == nil {
		return signedText{}, errNotInline
	}
	signatures, err := io.ReadAll(block.ArmoredSignature.Body)
	if err != nil {
		return signedText{}, errNoSignature
	}
	return k.verifyDetached(block.Bytes, signatures)
}

// verifyDetached succeeds if one of the signatures in a file is right. Vendors sign with an old and a new key.
func (k keyring) verifyDetached(text, file []byte) (signedText, error) {
	refused := errNoSignature
	packets := packet.NewOpaqueReader(bytes.NewReader(bytes.Join(unarmor(file), nil)))
	for {
		p, err := packets.Next()
		if err != nil || p.Tag != signatureTag {
			return signedText{}, refused
		}
		s, ok := parseSignature(p)
		if !ok {
			continue
		}
		signed, err := k.verify(text, s)
		if err == nil {
			return signed, nil
		}
		if !errors.Is(err, errUnknownKey) || errors.Is(refused, errNoSignature) { // the error of a known key says more
			refused = err
		}
	}
}

// signature is a signature of any version.
type signature struct {
	keyID uint64
	time  time.Time
	hash  crypto.Hash
	check func(k keyring, text []byte, now time.Time) error // ignores the expiry of the key
}

func (k keyring) verify(text []byte, s signature) (signedText, error) {
	keys := k.signingKeys(s.keyID)
	switch {
	case len(keys) == 0:
		return signedText{}, imageapi.Wrap(imageapi.WrongData, errUnknownKey,
			fmt.Sprintf("the key %016X has signed the list of checksums", s.keyID))
	//mutate:replace TestSignaturesWithSHA1AreRefused s.hash == crypto.SHA1 || =>
	case s.hash == crypto.MD5 || s.hash == crypto.SHA1 || s.hash == crypto.RIPEMD160:
		return signedText{}, imageapi.Errorf(imageapi.WrongData, "the signature of the list of checksums uses %s, which is not safe", s.hash)
	}
	// The library would call a signature from the future expired. A later time makes no expired signature valid.
	clock := time.Now().Truncate(time.Second)
	now := slices.MaxFunc([]time.Time{clock, s.time, k.newestDate(s.keyID)}, time.Time.Compare)
	//mutate:false TestRevocationsCountForAllSignatures
	if err := k.checkKey(s.keyID, s.time, now); err != nil {
		return signedText{}, err
	}
	//mutate:false TestOnlySignedTextCounts
	if err := s.check(k, text, now); err != nil {
		return signedText{}, imageapi.Wrap(imageapi.WrongData, err, "the signature of the list of checksums is wrong")
	}
	signer := fmt.Sprintf("%X", keys[0].Entity.PrimaryKey.Fingerprint)
	if identity := keys[0].Entity.PrimaryIdentity(); identity != nil {
		signer = fmt.Sprintf("%q, key %s", identity.Name, signer)
	}
	return signedText{text, signer, now.Sub(clock)}, nil
}

func parseSignature(p *packet.OpaquePacket) (signature, bool) {
	if len(p.Contents) > 0 && p.Contents[0] == 3 {
		return parseVersion3(p.Contents)
	}
	parsed, _ := p.Parse()
	s, ok := parsed.(*packet.Signature)
	var encoded bytes.Buffer
	if !ok || s.IssuerKeyId == nil || p.Serialize(&encoded) != nil {
		return signature{}, false
	}
	return signature{*s.IssuerKeyId, s.CreationTime, s.Hash, func(k keyring, text []byte, now time.Time) error {
		_, _, err := openpgp.VerifyDetachedSignature(k, bytes.NewReader(text), &encoded, &packet.Config{Time: func() time.Time { return now }})
		//mutate:replace TestOnlySignedTextCounts errors.Is(err, pgperrors.ErrKeyExpired) => true
		if errors.Is(err, pgperrors.ErrKeyExpired) { // the library reports this only for a right signature
			err = nil
		}
		//mutate:false TestExpiredSignatureIsRefused
		if err == nil && s.SigLifetimeSecs != nil && *s.SigLifetimeSecs != 0 && s.SigExpired(now) {
			return pgperrors.ErrSignatureExpired
		}
		return err
	}}, true
}

// parseVersion3 reads an RSA signature in the form of RFC 4880, section 5.2.2. openSUSE's build service makes such
// signatures, and the library has dropped them.
func parseVersion3(b []byte) (signature, bool) {
	const valueBegins = 21
	if len(b) <= valueBegins || b[1] != 5 {
		return signature{}, false
	}
	kind, hashed, value := packet.SignatureType(b[2]), b[2:7], b[valueBegins:]
	hash, ok := openpgp.HashIdToHash(b[16])
	if !ok || !hash.Available() || kind != packet.SigTypeBinary && kind != packet.SigTypeText {
		return signature{}, false
	}
	s := signature{keyID: binary.BigEndian.Uint64(b[7:15]), time: time.Unix(int64(binary.BigEndian.Uint32(b[3:7])), 0), hash: hash}
	s.check = func(k keyring, text []byte, _ time.Time) error {
		key, isRSA := k.signingKeys(s.keyID)[0].PublicKey.PublicKey.(*rsa.PublicKey)
		if !isRSA || len(value) > key.Size() {
			return errors.New("a signature of version 3 must be one of RSA")
		}
		sum := hash.New()
		if kind == packet.SigTypeText {
			openpgp.NewCanonicalTextHash(sum).Write(text)
		} else {
			sum.Write(text)
		}
		sum.Write(hashed)
		padded := append(make([]byte, key.Size()-len(value)), value...) // OpenPGP drops leading zeros
		//mutate:replace TestOnlySignedTextCounts rsa.VerifyPKCS1v15 => func(...any) error { return nil }
		return rsa.VerifyPKCS1v15(key, hash, sum.Sum(nil), padded)
	}
	return s, true
}

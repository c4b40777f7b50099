package checksums

import (
	"bytes"
	"crypto"
	"crypto/rsa"
	"encoding/binary"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"glimpse/bench/testkit"

	"github.com/ProtonMail/go-crypto/openpgp"
	"github.com/ProtonMail/go-crypto/openpgp/packet"
)

// signWith makes a right signature of version 3 or 4 with the RSA key, also with a hash that the library refuses for signing.
func (v vendor) signWith(version byte, hash crypto.Hash, list string) string {
	hashID := map[crypto.Hash]byte{crypto.SHA1: 2, crypto.SHA256: 8}[hash]
	created := binary.BigEndian.AppendUint32(nil, uint32(afterDays(1).Now().Unix()))
	id := binary.BigEndian.AppendUint64(nil, v.PrimaryKey.KeyId)
	hashed := slices.Concat([]byte{0}, created)
	header := slices.Concat([]byte{3, 5}, hashed, id, []byte{1, hashID})
	if version == 4 { // with subpackets for the time and the key
		fields := slices.Concat([]byte{4, 0, 1, hashID, 0, 16, 5, 2}, created, []byte{9, 16}, id)
		header, hashed = slices.Concat(fields, []byte{0, 0}), slices.Concat(fields, []byte{4, 0xff, 0, 0, 0, byte(len(fields))})
	}
	h := hash.New()
	h.Write(append([]byte(list), hashed...))
	sum := h.Sum(nil)
	value, err := rsa.SignPKCS1v15(nil, v.PrivateKey.PrivateKey.(*rsa.PrivateKey), hash, sum)
	testkit.Must(v.t, err)
	var b bytes.Buffer
	p := packet.OpaquePacket{
		Tag: signatureTag, Contents: slices.Concat(header, sum[:2], binary.BigEndian.AppendUint16(nil, uint16(8*len(value))), value),
	}
	testkit.Must(v.t, p.Serialize(&b))
	return b.String()
}

// checkSignature looks up a signed list with the keys of v. want is a part of the error, or "" for success.
func (v vendor) checkSignature(what, list, signature, want string) {
	v.t.Helper()
	dir := v.t.TempDir()
	for name, text := range map[string]string{"keys": v.key(), "SUMS": list, "SUMS.sig": signature} {
		testkit.Must(v.t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	_, _, err := Lookup(v.t.Context(), inFolder(dir))
	if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
		v.t.Errorf("%s: got %v, want %q", what, err, want)
	}
}

func TestSignaturesWithSHA1AreRefused(t *testing.T) {
	v, list := newVendor(t, packet.PubKeyAlgoRSA), right+"  a.img\n"
	for version, want := range map[byte]string{3: "has no signature", 4: "SHA-1, which is not safe"} {
		v.checkSignature("SHA-256", list, v.signWith(version, crypto.SHA256, list), "")
		v.checkSignature("SHA-1", list, v.signWith(version, crypto.SHA1, list), want)
	}
}

// The library does not see signatures of version 3, so only this package checks their keys.
func TestRevocationsCountForAllSignatures(t *testing.T) {
	v, list := newVendor(t, packet.PubKeyAlgoRSA), right+"  a.img\n"
	old := v.signWith(3, crypto.SHA256, list)
	testkit.Must(t, v.AddSigningSubkey(&packet.Config{Time: afterDays(0).Time, Algorithm: packet.PubKeyAlgoEdDSA}))
	bySubkey := v.detached(list)
	v.checkSignature("subkey", list, bySubkey, "")
	testkit.Must(t, v.RevokeSubkey(&v.Subkeys[len(v.Subkeys)-1], packet.KeyCompromised, "", afterDays(2)))
	v.checkSignature("revoked subkey", list, bySubkey, "is revoked")
	v.checkSignature("key with a revoked subkey", list, old, "")
	testkit.Must(t, v.RevokeKey(packet.KeyCompromised, "", afterDays(2)))
	v.checkSignature("revoked key", list, old, "is revoked")
}

func TestExpiredSignatureIsRefused(t *testing.T) {
	v, list, config := newVendor(t, packet.PubKeyAlgoEdDSA), right+"  a.img\n", afterDays(1)
	config.SigLifetimeSecs = 3600
	var b strings.Builder
	testkit.Must(t, openpgp.DetachSign(&b, v.Entity, strings.NewReader(list), config))
	v.checkSignature("expired", list, b.String(), "signature expired")
}

func TestExpiredSubkeySignsNothing(t *testing.T) {
	v, list := newVendor(t, packet.PubKeyAlgoEdDSA), right+"  a.img\n"
	config := afterDays(0)
	config.Algorithm, config.KeyLifetimeSecs = packet.PubKeyAlgoEdDSA, 10*24*3600
	testkit.Must(t, v.AddSigningSubkey(config))
	subkey := vendor{&openpgp.Entity{PrivateKey: v.Subkeys[len(v.Subkeys)-1].PrivateKey}, t}
	v.checkSignature("in time", subkey.inline(list, 5), "", "")
	v.checkSignature("too late", subkey.inline(list, 20), "", "had expired")
}

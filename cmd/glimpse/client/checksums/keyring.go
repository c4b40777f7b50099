package checksums

import (
	"io"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/ProtonMail/go-crypto/openpgp"
	"github.com/ProtonMail/go-crypto/openpgp/armor"
	"github.com/ProtonMail/go-crypto/openpgp/packet"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/registry/base/usertext"
)

// keyring contains the keys that the user trusts.
type keyring struct {
	openpgp.EntityList
	revoked []uint64 // ids of primary keys and subkeys
}

var (
	armoredBlock = regexp.MustCompile(`(?s)-----BEGIN[^-]+-----.*?-----END[^-]+-----`)
	// undoCopying repairs a key that was copied from a web page.
	undoCopying = strings.NewReplacer("\u00a0", " ", "\r\n", "\n", "\r", "\n")
)

// unarmor returns the packets of each valid block of a text, or else the file itself. The library reads only the first block,
// but vendors put several keys into one file.
func unarmor(file []byte) (blocks [][]byte) {
	for _, text := range armoredBlock.FindAll(usertext.Decode(file), -1) {
		block, err := armor.Decode(strings.NewReader(undoCopying.Replace(string(text))))
		if err != nil {
			continue
		}
		if packets, err := io.ReadAll(block.Body); err == nil {
			blocks = append(blocks, packets)
		}
	}
	if blocks == nil {
		return [][]byte{file}
	}
	return blocks
}

// signingKeys returns the keys with this id that may sign. Old keys do not state their use.
func (k keyring) signingKeys(id uint64) (keys []openpgp.Key) {
	for _, key := range k.KeysById(id) {
		if s := key.SelfSignature; s != nil && (s.FlagSign || !s.FlagsValid && key.PublicKey == key.Entity.PrimaryKey) {
			keys = append(keys, key)
		}
	}
	return keys
}

// KeysByIdUsage implements openpgp.KeyRing for the verification of signatures.
func (k keyring) KeysByIdUsage(id uint64, _ byte) []openpgp.Key { return k.signingKeys(id) }

// newestDate returns the date of the latest signature with which the owner has confirmed a key.
func (k keyring) newestDate(id uint64) (newest time.Time) {
	for _, key := range k.signingKeys(id) {
		self, _ := key.Entity.PrimarySelfSignature()
		for _, s := range []*packet.Signature{self, key.SelfSignature, key.SelfSignature.EmbeddedSignature} {
			if s != nil && s.CreationTime.After(newest) {
				newest = s.CreationTime
			}
		}
	}
	return newest
}

// checkKey returns an error unless a key could make a signature at this time. A keyring can contain a key twice, for example
// before and after its renewal. One revocation counts for all copies.
func (k keyring) checkKey(id uint64, signed, now time.Time) error {
	isValid := false
	for _, key := range k.signingKeys(id) {
		self, identity := key.Entity.PrimarySelfSignature()
		// The date of a revocation does not matter, because the clock of this machine may be behind.
		//mutate:replace TestRevocationsCountForAllSignatures || slices.Contains(k.revoked, id) =>
		if slices.Contains(k.revoked, key.Entity.PrimaryKey.KeyId) || slices.Contains(k.revoked, id) || identity != nil && identity.Revoked(now) {
			return imageapi.Errorf(imageapi.WrongData, "the key %016X, which has signed the list of checksums, is revoked", id)
		}
		//mutate:replace TestExpiredSubkeySignsNothing && !key.PublicKey.KeyExpired(key.SelfSignature, signed) =>
		if self != nil && !key.Entity.PrimaryKey.KeyExpired(self, signed) && !key.PublicKey.KeyExpired(key.SelfSignature, signed) {
			isValid = true
		}
	}
	//mutate:false TestOnlySignedTextCounts
	if !isValid {
		return imageapi.Errorf(imageapi.WrongData, "the key %016X had expired when it signed the list of checksums; "+
			"get the current key from the vendor", id)
	}
	return nil
}

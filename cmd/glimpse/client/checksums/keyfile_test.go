package checksums

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"glimpse/bench/testkit"

	"github.com/ProtonMail/go-crypto/openpgp"
	"github.com/ProtonMail/go-crypto/openpgp/packet"
)

func TestKeyringsComeFromFilesOrOverTLS(t *testing.T) {
	v, other, list := newVendor(t, packet.PubKeyAlgoEdDSA), newVendor(t, packet.PubKeyAlgoEdDSA), listOf("a.img")
	dir := writeFiles(t, map[string]string{
		"SUMS": v.inline(list, 1), "keys": v.key(), "other": other.key(), "signify": "untrusted comment: public key\nRWQ\n",
	})
	plain := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		t.Error("a key was requested over plain HTTP")
		fmt.Fprint(w, v.key())
	}))
	defer plain.Close()
	routes := http.NewServeMux()
	routes.Handle("/", http.FileServer(http.Dir(dir)))
	routes.Handle("/moved", http.RedirectHandler(plain.URL, http.StatusFound))
	secure := httptest.NewTLSServer(routes)
	defer secure.Close()
	defer func(before http.RoundTripper) { http.DefaultTransport = before }(http.DefaultTransport)
	http.DefaultTransport = secure.Client().Transport
	t.Chdir(dir)
	for keyrings, want := range map[string]string{
		"keys other": "", "other keys": "", "file://" + dir + "/keys": "", secure.URL + "/keys": "",
		"keys SUMS": "SUMS has no usable OpenPGP key", "signify": "only OpenPGP", plain.URL: "plain HTTP", secure.URL + "/moved": "https to http",
	} {
		expect(t, keyrings, Query{List: "SUMS", Keyrings: strings.Fields(keyrings)}, want, "")
	}
}

func TestRevocationCertificatesCountInAnyPlace(t *testing.T) {
	v, other := newVendor(t, packet.PubKeyAlgoEdDSA), newVendor(t, packet.PubKeyAlgoEdDSA)
	list, key := v.inline(listOf("a.img"), 1), v.key()
	revoke := func(v vendor) string { // with a date in the future
		testkit.Must(t, v.RevokeKey(packet.KeyRetired, "", &packet.Config{Time: func() time.Time { return time.Now().Add(time.Hour) }}))
		return serialize(t, v.Revocations[0])
	}
	binaryKey, own, foreign := string(unarmor([]byte(key))[0]), revoke(v), revoke(other)
	armored := v.armored(openpgp.PublicKeyType, []byte(own))
	primary, direct, unreadable := serialize(t, v.PrimaryKey), "\xc2\x02\x04\x1f", "\xc2\x02\x04\x20"
	rest := binaryKey[len(primary):]
	for what, c := range map[string]struct{ keys, more, wantError, wantWarning string }{
		"imported":         {v.key(), key, "is revoked", ""},
		"a further file":   {key, armored, "is revoked", ""},
		"before the key":   {armored + key, key, "is revoked", ""},
		"binary":           {binaryKey + own, key, "is revoked", ""},
		"binary key":       {binaryKey + armored, key, "is revoked", ""},
		"armored key":      {key + own, key, "is revoked", ""},
		"of another key":   {binaryKey + foreign, foreign, "", ""},
		"without a key":    {own, own, "but no key", ""},
		"a cut revocation": {key + armored[:100], key, "", "damaged block"},
		"cut before a key": {armored[:37] + key, key, "", "damaged block"},
		"cut and binary":   {binaryKey + own[:20], key, "", "damaged block"},
		"without issuer":   {key, unreadable, "", "damaged block"},
		// A designated revoker is another key. Programs differ in the order of the signatures after the key.
		"by a revoker":        {primary + foreign + rest, key, "is revoked", ""},
		"by a revoker, later": {primary + direct + foreign + rest, key, "is revoked", ""},
		"without a name":      {key, primary + foreign, "is revoked", ""},
	} {
		dir := writeFiles(t, map[string]string{"SUMS": list, "keys": c.keys, "more": c.more})
		expect(t, what, Query{List: dir + "/SUMS", Keyrings: []string{dir + "/keys", dir + "/more"}}, c.wantError, c.wantWarning)
	}
}

func serialize(t *testing.T, p interface{ Serialize(w io.Writer) error }) string {
	var b strings.Builder
	testkit.Must(t, p.Serialize(&b))
	return b.String()
}

// Some key servers remove the names from a key, and the library drops such a key.
func TestSubkeyIsRevokedByCopyWithoutName(t *testing.T) {
	v := newVendor(t, packet.PubKeyAlgoEdDSA)
	testkit.Must(t, v.AddSigningSubkey(&packet.Config{Time: afterDays(0).Time, Algorithm: packet.PubKeyAlgoEdDSA}))
	key, subkey := v.key(), &v.Subkeys[len(v.Subkeys)-1]
	testkit.Must(t, v.RevokeSubkey(subkey, packet.KeyCompromised, "", afterDays(2)))
	t.Chdir(writeFiles(t, map[string]string{
		"by-subkey": vendor{&openpgp.Entity{PrivateKey: subkey.PrivateKey}, t}.inline(listOf("a.img"), 1),
		"by-key":    v.inline(listOf("a.img"), 1),
		"old":       key,
		"new":       serialize(t, v.PrimaryKey) + serialize(t, subkey.PublicKey) + serialize(t, subkey.Revocations[0]),
	}))
	expect(t, "subkey", Query{List: "by-subkey", Keyrings: []string{"old", "new"}}, "is revoked", "")
	expect(t, "key", Query{List: "by-key", Keyrings: []string{"old", "new"}}, "", "")
}

// Anybody can add a certification with any text to a key on a key server.
func TestTextInsideOfKeyAddsNoKey(t *testing.T) {
	v, stranger := newVendor(t, packet.PubKeyAlgoEdDSA), newVendor(t, packet.PubKeyAlgoEdDSA)
	config := afterDays(1)
	config.SignatureNotations = []*packet.Notation{{Name: "note@example.org", Value: []byte("\n" + stranger.key())}}
	testkit.Must(t, v.SignIdentity("Vendor", stranger.Entity, config))
	t.Chdir(writeFiles(t, map[string]string{
		"right": v.inline(listOf("a.img"), 1), "forged": stranger.inline(listOf("a.img"), 1), "binary": serialize(t, v), "armored": v.key(),
	}))
	for _, keys := range []string{"binary", "armored"} {
		expect(t, keys, Query{List: "right", Keyrings: []string{keys}}, "", "")
		expect(t, keys, Query{List: "forged", Keyrings: []string{keys}}, "does not contain", "")
	}
}

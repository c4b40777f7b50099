package checksums

import (
	"bytes"
	"fmt"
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
		var b bytes.Buffer
		testkit.Must(t, v.RevokeKey(packet.KeyRetired, "", &packet.Config{Time: func() time.Time { return time.Now().Add(time.Hour) }}))
		testkit.Must(t, v.Revocations[0].Serialize(&b))
		return b.String()
	}
	binaryKey, own, foreign := string(unarmor([]byte(key))[0]), revoke(v), revoke(other)
	armored := v.armored(openpgp.PublicKeyType, []byte(own))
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
	} {
		dir := writeFiles(t, map[string]string{"SUMS": list, "keys": c.keys, "more": c.more})
		expect(t, what, Query{List: dir + "/SUMS", Keyrings: []string{dir + "/keys", dir + "/more"}}, c.wantError, c.wantWarning)
	}
}

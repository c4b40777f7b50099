package checksums

import (
	"bytes"
	"crypto"
	"crypto/rsa"
	"crypto/sha256"
	"encoding/binary"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/registry/image"

	"github.com/ProtonMail/go-crypto/openpgp"
	"github.com/ProtonMail/go-crypto/openpgp/armor"
	"github.com/ProtonMail/go-crypto/openpgp/clearsign"
	"github.com/ProtonMail/go-crypto/openpgp/packet"
)

var right, wrong = strings.Repeat("a1", 32), strings.Repeat("b2", 32)

// find returns the hash of a file that has this name and no folder.
func find(list []byte, name string) (image.FileHash, error) {
	all, err := parseList(list)
	if err != nil {
		return "", err
	}
	if named := all.at(name, ""); len(named) > 0 || !all.hasOneFile() {
		all = named
	}
	return all.hash(name)
}

// inFolder asks for a.img in the list SUMS, which a key in the file keys must have signed.
func inFolder(dir string) Query {
	return Query{List: filepath.Join(dir, "SUMS"), Keyrings: []string{filepath.Join(dir, "keys")}, Path: "a.img"}
}

func TestListsOfVendorsAreRead(t *testing.T) {
	fill := strings.NewReplacer("R256", right, "R512", right+right, "W256", wrong, "W512", wrong+wrong, "MD", wrong[:32])
	for what, c := range map[string]struct{ list, want string }{
		"Debian":                               {"W512  a.img.json\nR512  a.img\n", "sha512:R512"},
		"Ubuntu":                               {"W256 *xa.img\nR256 *a.img\n", "sha256:R256"},
		"Rocky":                                {"# a.img: 5 bytes\nSHA256 (a.img) = R256\n# b: 1 bytes\nSHA256 (b) = W256\n", "sha256:R256"},
		"Flatcar":                              {"# MD5 HASH\nMD  a.img\n# SHA512 HASH\nR512  a.img\n# BLAKE2B HASH\nW512  a.img\n", "sha512:R512"},
		"openSUSE, with the name of the build": {"R256  a-Snapshot1.img\n", "sha256:R256"},
		"only a hash":                          {"R256", "sha256:R256"},
		"OpenSSL":                              {"SHA2-256(a.img)= R256\nSHA3-256(a.img)= W256", "sha256:R256"},
		"both algorithms":                      {"R256  a.img\nR512  a.img\n", "sha512:R512"},
		"folders":                              {"W256  ./b\r\nR256  ./images/a.img\r\n", "sha256:R256"},
		"the same name in a folder":            {"\ufeffR256  ./a.img\nW256  old/a.img\n", "sha256:R256"},
		"two hashes":                           {"R256  x/a.img\nW256  y/a.img\n", "different hashes"},
		"other files":                          {"R256  b\nW256  c\n", "no file"},
		"MD5":                                  {"MD  a.img\n", "neither"},
		"a web page":                           {"<html>a.img</html>", "no line"},
	} {
		hash, err := find([]byte(fill.Replace(c.list)), "a.img")
		if err != nil && !strings.Contains(err.Error(), c.want) || err == nil && string(hash) != fill.Replace(c.want) {
			t.Errorf("%s: got %s, %v", what, hash, err)
		}
	}
}

// vendor has a key that was valid for a year, some years ago.
type vendor struct {
	*openpgp.Entity
	t *testing.T
}

var keyCreation = time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC)

func afterDays(n int) *packet.Config {
	return &packet.Config{Time: func() time.Time { return keyCreation.AddDate(0, 0, n) }}
}

func newVendor(t *testing.T, algorithm packet.PublicKeyAlgorithm) vendor {
	c := afterDays(0)
	c.Algorithm, c.KeyLifetimeSecs = algorithm, 365*24*3600
	e, err := openpgp.NewEntity("Vendor", "", "", c)
	testkit.Must(t, err)
	return vendor{e, t}
}

func (v vendor) armored(kind string, packets []byte) string {
	var b bytes.Buffer
	w, err := armor.Encode(&b, kind, nil)
	testkit.Must(v.t, err)
	_, _ = w.Write(packets)
	testkit.Must(v.t, w.Close())
	return b.String() + "\n"
}

func (v vendor) key() string {
	var b bytes.Buffer
	testkit.Must(v.t, v.Serialize(&b))
	return v.armored(openpgp.PublicKeyType, b.Bytes())
}

func (v vendor) detached(list string) string {
	var b bytes.Buffer
	testkit.Must(v.t, openpgp.DetachSign(&b, v.Entity, strings.NewReader(list), afterDays(1)))
	return b.String()
}

func (v vendor) inline(list string, day int) string {
	var b bytes.Buffer
	w, err := clearsign.Encode(&b, v.PrivateKey, afterDays(day))
	testkit.Must(v.t, err)
	_, _ = w.Write([]byte(list))
	testkit.Must(v.t, w.Close())
	return b.String() + "\n"
}

// version3 signs as openSUSE does.
func (v vendor) version3(list string) string {
	hashed := binary.BigEndian.AppendUint32([]byte{0}, uint32(afterDays(1).Now().Unix()))
	sum := sha256.Sum256(append([]byte(list), hashed...))
	value, err := rsa.SignPKCS1v15(nil, v.PrivateKey.PrivateKey.(*rsa.PrivateKey), crypto.SHA256, sum[:])
	testkit.Must(v.t, err)
	id, bits := binary.BigEndian.AppendUint64(nil, v.PrimaryKey.KeyId), binary.BigEndian.AppendUint16(nil, uint16(8*len(value)))
	var b bytes.Buffer
	p := packet.OpaquePacket{Tag: signatureTag, Contents: slices.Concat([]byte{3, 5}, hashed, id, []byte{1, 8}, sum[:2], bits, value)}
	testkit.Must(v.t, p.Serialize(&b))
	return v.armored(openpgp.SignatureType, b.Bytes())
}

func TestOnlySignedTextCounts(t *testing.T) {
	v, second := newVendor(t, packet.PubKeyAlgoRSA), newVendor(t, packet.PubKeyAlgoEdDSA)
	stranger, revoked := newVendor(t, packet.PubKeyAlgoEdDSA), newVendor(t, packet.PubKeyAlgoEdDSA)
	keys := "The keys:\n" + strings.NewReplacer(" ", "\u00a0", "\n", "\r").Replace(second.key()) + v.key() + revoked.key()
	testkit.Must(t, revoked.RevokeKey(packet.KeyCompromised, "", afterDays(2)))
	keyring := filepath.Join(t.TempDir(), "keys")
	testkit.Must(t, os.WriteFile(keyring, []byte(keys+revoked.key()), 0o600))

	list, forged := right+"  a.img\n", wrong+"  a.img\n"
	type files = map[string]string
	for what, c := range map[string]struct {
		files files
		want  string // "": success
	}{
		"Fedora":             {files{"": v.inline(list, 1)}, ""},
		"Ubuntu":             {files{"": list, ".gpg": v.armored(openpgp.SignatureType, []byte(stranger.detached(list)+v.detached(list)))}, ""},
		"Debian":             {files{"": list, ".gpg": "<html>", ".sign": second.detached(list)}, ""},
		"openSUSE":           {files{"": list, ".asc": v.version3(list)}, ""},
		"Rocky":              {files{"": list, ".sig": v.detached(list)}, ""},
		"Flatcar":            {files{"": forged, ".asc": v.inline(list, 1)}, ""},
		"added lines":        {files{"": forged + v.inline(list, 1) + forged}, ""},
		"spaces at the ends": {files{"": strings.ReplaceAll(v.inline(list, 1), "\n", " \r\n")}, ""},
		"only CR":            {files{"": strings.ReplaceAll(v.inline(list, 1), "\n", "\r")}, ""},
		"empty":              {files{"": ""}, "is empty"},
		"OpenBSD":            {files{"": list, ".sig": "untrusted comment: verify with a.pub\nRWQ\n" + list}, ".sig is no valid OpenPGP signature"},
		"changed inline":     {files{"": strings.Replace(v.inline(list, 1), right, wrong, 1)}, "is wrong"},
		"changed":            {files{"": forged, ".gpg": v.detached(list)}, "is wrong"},
		"changed version 3":  {files{"": forged, ".asc": v.version3(list)}, "is wrong"},
		"cut":                {files{"": v.inline(list, 1)[:200]}, "can't be read"},
		"unsigned":           {files{"": list}, "no signature"},
		"another key":        {files{"": stranger.inline(list, 1)}, "does not contain"},
		"after the expiry":   {files{"": v.inline(list, 400)}, "had expired"},
		"revoked":            {files{"": revoked.inline(list, 1)}, "is revoked"},
	} {
		dir := t.TempDir()
		for ending, text := range c.files {
			testkit.Must(t, os.WriteFile(filepath.Join(dir, "SUMS"+ending), []byte(text), 0o600))
		}
		web := httptest.NewServer(http.FileServer(http.Dir(dir)))
		for _, at := range []string{filepath.Join(dir, "SUMS"), web.URL + "/SUMS?a=b"} {
			hash, signer, err := Lookup(t.Context(), Query{List: at, Keyrings: []string{keyring}, Path: "a.img"})
			if c.want == "" && (string(hash) != "sha256:"+right || !strings.Contains(signer, "Vendor")) ||
				c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want)) {
				t.Errorf("%s at %s: got %s, %s, %v", what, at, hash, signer, err)
			}
		}
		web.Close()
	}
}

package commands

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testkit"

	"github.com/ProtonMail/go-crypto/openpgp"
	"github.com/ProtonMail/go-crypto/openpgp/packet"
)

func TestPushAcceptsOnlyFilesThatKeyringAndChecksumsProve(t *testing.T) {
	s, dir := startTestNode(t, "import.allowed_hosts=[127.0.0.1]", "import.allowed_ports=[]"), t.TempDir()
	mirror := httptest.NewServer(http.FileServer(http.Dir(dir)))
	defer mirror.Close()
	write := func(name, text string) (path string) {
		path = filepath.Join(dir, name)
		testkit.Must(t, os.WriteFile(path, []byte(text), 0o600))
		return path
	}
	newKey := func() *openpgp.Entity {
		e, err := openpgp.NewEntity("Vendor", "", "", &packet.Config{Algorithm: packet.PubKeyAlgoEdDSA})
		testkit.Must(t, err)
		return e
	}
	// writeList returns a list with the hash of a text, and signs the list of another text.
	writeList := func(name, text string, by *openpgp.Entity, signed string) (path string) {
		listOf := func(text string) string { return fmt.Sprintf("%x  a.raw\n", sha256.Sum256([]byte(text))) }
		if by != nil {
			var signature strings.Builder
			testkit.Must(t, openpgp.DetachSign(&signature, by, strings.NewReader(listOf(signed)), nil))
			write(name+".sig", signature.String())
		}
		return write(name, listOf(text))
	}
	vendor := newKey()
	var key strings.Builder
	testkit.Must(t, vendor.Serialize(&key))
	file, keyring, other := write("a.raw", "disk"), " --keyring "+write("keys", key.String()), fmt.Sprintf("%x", sha256.Sum256(nil))
	sources := []string{"push -q " + file, "push -q --from " + mirror.URL + "/a.raw"}

	for flags, want := range map[string]string{
		" --checksums " + writeList("unsigned", "disk", nil, "") + keyring:          "has no signature",
		" --checksums " + writeList("stranger", "disk", newKey(), "disk") + keyring: "does not contain",
		" --checksums " + writeList("forged", "disk", vendor, "other") + keyring:    "is wrong",
		" --checksums " + writeList("swapped", "", vendor, "") + keyring:            other,
		" --checksums " + writeList("plain", "", nil, ""):                           other,
		" --checksum " + other:               other,
		" -p glimpse_expected_hash=" + other: other,
	} {
		for _, push := range sources {
			s.user(push+flags, 5, want)
		}
	}
	// Each of these mistakes would end the verification.
	list := writeList("right", "disk", vendor, "disk")
	for _, flags := range []string{keyring, " --checksum 1234", " --checksum=", " --checksums=", " --checksums " + list + " --keyring="} {
		s.user(sources[0]+flags, 2)
	}
	if ids := s.user("image list --ids", 0); ids != "" {
		t.Errorf("these images remain: %s", ids)
	}
	for _, push := range sources {
		s.user(push+" --checksums "+list+keyring, 0)
	}
}

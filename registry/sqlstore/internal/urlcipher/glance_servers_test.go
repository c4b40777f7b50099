//go:build servers

package urlcipher

import (
	"bytes"
	"encoding/base64"
	osexec "os/exec"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/registry/base/secret"
	"glimpse/registry/sqlstore/internal/dbtest"
)

var someURLs = []secret.Text{
	"http://h/x", "rbd://a/b/c/snap", "file:///0123456789abcdef", "swift+https://user%3Aa:päss@auth/v3/c/o",
	secret.Text("s3://key:secret@s3.example.org/bucket/" + strings.Repeat("0", 200)),
}

// glanceCrypt calls a function of Glance's crypt module for each line.
func glanceCrypt(t *testing.T, fn, key string, lines []string) []string {
	t.Helper()
	testenv.Need(t, "glance-api")
	cmd := osexec.CommandContext(t.Context(), "/usr/bin/python3", "-c", `
import sys
from glance.common import crypt
for line in sys.stdin:
    print(getattr(crypt, sys.argv[1])(sys.argv[2], line.rstrip("\n")))
`, fn, key)
	cmd.Stdin = strings.NewReader(strings.Join(lines, "\n") + "\n")
	cmd.Env = append(cmd.Environ(), "PYTHONIOENCODING=utf-8")
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%v: %s", err, stderr.String())
	}
	return strings.Split(strings.TrimSuffix(string(out), "\n"), "\n")
}

// Glance and Glimpse must decrypt each other's URLs, with keys of every length.
func TestURLCipherIsCompatibleWithGlance(t *testing.T) {
	for _, k := range []string{dbtest.Key[:16], dbtest.Key[:24], dbtest.Key, strings.Repeat("ß", 8)} {
		u, err := New(k)
		testkit.Must(t, err)
		var plain, ours []string
		for _, url := range someURLs {
			text, err := u.Encrypt(url)
			testkit.Must(t, err)
			if got := u.Decrypt(text); got != url {
				t.Errorf("a URL of %d bytes is decrypted to another one", len(url))
			}
			if got, want := len(text), base64.URLEncoding.EncodedLen(encryptedSize(len(url))); got != want {
				t.Errorf("%d bytes are sealed in %d, expected %d", len(url), got, want)
			}
			plain, ours = append(plain, url.Reveal()), append(ours, text)
		}
		for i, got := range glanceCrypt(t, "urlsafe_decrypt", k, ours) {
			if got != plain[i] {
				t.Errorf("Glance reads %q for %q", got, plain[i])
			}
		}
		for i, theirs := range glanceCrypt(t, "urlsafe_encrypt", k, plain) {
			if got := u.Decrypt(theirs); got != someURLs[i] {
				t.Errorf("%q of Glance's is read as %q", plain[i], got.Reveal())
			}
		}
	}
}

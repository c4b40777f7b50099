package checksums

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/ProtonMail/go-crypto/openpgp"
	"github.com/ProtonMail/go-crypto/openpgp/packet"
	"golang.org/x/text/encoding/unicode"

	"glimpse/bench/testkit"
	"glimpse/registry/base/usertext"
)

// readSample returns the list SUMS, or a key or a signature of this list. GnuPG 1.4 has written them, version 3 with
// --force-v3-sigs. The test makes no key, because all processes of a fuzz run need the same key.
func readSample(f *testing.F, name string) []byte {
	b, err := os.ReadFile(filepath.Join("testdata", name))
	testkit.Must(f, err)
	return b
}

var detachedSamples = []string{"version3.asc", "version3-text.asc", "version4.asc"}

// The result for any text is a hash that stands in this text.
func FuzzList(f *testing.F) {
	f.Add([]byte(right+" *a.img\n"+wrong+"  ./b\r\n"), "a.img")
	f.Add([]byte("# SHA512 HASH\n"+right+right+"  x/a\nSHA2-256(a)= "+wrong), "a")
	f.Add([]byte("\\"+strings.ToUpper(right)+"  a\\\\b"), `a\b`)
	f.Add(readSample(f, "inline.asc"), "b.img")
	f.Fuzz(func(t *testing.T, list []byte, name string) {
		hash, err := find(withoutSignature(list), name)
		if err != nil {
			return
		}
		algorithm, digits := hash.Split()
		length, known := map[string]int{"sha256": 64, "sha512": 128}[algorithm]
		if !known || len(digits) != length || !bytes.Contains(bytes.ToLower(usertext.Decode(list)), []byte(digits)) {
			t.Errorf("%q has the hash %s in %q", name, hash, list)
		}
	})
}

// checksumLine returns a line as sha256sum writes it: for a text, with --binary, or with --tag.
func checksumLine(style uint8, digits, name string) string {
	escaped := strings.NewReplacer(`\`, `\\`, "\n", `\n`, "\r", `\r`).Replace(name)
	line := fmt.Sprintf([]string{"%s  %s", "%s *%s", "SHA256 (%[2]s) = %[1]s"}[style%3], digits, escaped)
	if escaped != name {
		return `\` + line
	}
	return line
}

// saveAsWindows returns a text as Windows saves it with the encoding "Unicode".
func saveAsWindows(t *testing.T, text string) string {
	saved, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(strings.ReplaceAll(text, "\n", "\r\n"))
	testkit.Must(t, err)
	return saved
}

// Each file in a list of sha256sum gets its own hash.
func FuzzListOfTwoFiles(f *testing.F) {
	for style := range uint8(3) {
		f.Add("a.img", "a.img.json", style, false)
		f.Add("a (1) = b", "a\\n\nb\rä", style, true)
	}
	f.Fuzz(func(t *testing.T, first, second string, style uint8, isWindows bool) {
		// People type more spaces than sha256sum, so spaces and an asterisk beside a name do not belong to it.
		isPlain := func(name string) bool {
			return name != "" && name == strings.TrimSpace(name) && name[0] != '*' && !strings.Contains(name, "/") &&
				(!isWindows || name == strings.ToValidUTF8(name, ""))
		}
		if first == second || !isPlain(first) || !isPlain(second) {
			return
		}
		list := checksumLine(style, right, first) + "\n" + checksumLine(style, wrong, second) + "\n"
		if isWindows {
			list = saveAsWindows(t, list)
		}
		for name, digits := range map[string]string{first: right, second: wrong} {
			if hash, err := find([]byte(list), name); string(hash) != "sha256:"+digits {
				t.Errorf("%q in %q: %s, %v", name, list, hash, err)
			}
		}
		if hash, err := find([]byte(list), first+second); err == nil {
			t.Errorf("a third file has the hash %s in %q", hash, list)
		}
	})
}

// unarmor finds all blocks that the library has written, also in a text that was copied from a web page.
func FuzzArmor(f *testing.F) {
	for style := range uint8(4) {
		f.Add([]byte("first"), bytes.Repeat([]byte{0xff}, 100), "The keys:\n", style)
	}
	f.Fuzz(func(t *testing.T, first, second []byte, around string, style uint8) {
		if around = strings.ToValidUTF8(around, ""); len(first) == 0 || len(second) == 0 || strings.Contains(around, "-----") {
			return
		}
		v := vendor{t: t}
		text := around + v.armored(openpgp.PublicKeyType, first) + around + v.armored(openpgp.SignatureType, second) + around
		switch style % 4 {
		case 1:
			text = strings.NewReplacer(" ", "\u00a0", "\n", "\r").Replace(text)
		case 2:
			text = strings.ReplaceAll(text, "\n", "\n    ")
		case 3:
			text = saveAsWindows(t, text)
		}
		if got := unarmor([]byte(text)); !slices.EqualFunc(got, [][]byte{first, second}, bytes.Equal) {
			t.Errorf("%q has the blocks %q", text, got)
		}
	})
}

// A signature of version 3 or 4 is valid only for the signed text and time. The target gets the packet without its armor.
func FuzzSignaturePacket(f *testing.F) {
	var keys keyring
	_, err := keys.add(readSample(f, "keyring.asc"))
	testkit.Must(f, err)
	list, times := readSample(f, "SUMS"), map[int64]bool{}
	for _, name := range detachedSamples {
		p, err := packet.NewOpaqueReader(bytes.NewReader(unarmor(readSample(f, name))[0])).Next()
		testkit.Must(f, err)
		s, _ := parseSignature(p)
		_, err = keys.verify(list, s)
		testkit.Must(f, err)
		times[s.time.Unix()] = true
		f.Add(p.Contents, list)
		f.Add(p.Contents, bytes.ToUpper(list))
		f.Add(p.Contents[:20], list)
	}
	f.Fuzz(func(t *testing.T, contents, text []byte) {
		s, ok := parseSignature(&packet.OpaquePacket{Tag: signatureTag, Contents: contents})
		if !ok {
			return
		}
		isSigned := bytes.Equal(bytes.ReplaceAll(text, []byte("\r\n"), []byte("\n")), list) && times[s.time.Unix()]
		if _, err := keys.verify(text, s); err == nil && !isSigned {
			t.Errorf("%x is valid for %q at %s", contents, text, s.time)
		}
	})
}

// No list, no file beside it and no damage of the keyring gives a hash that the vendor has not signed.
func FuzzSignedList(f *testing.F) {
	list, inline, keys := readSample(f, "SUMS"), readSample(f, "inline.asc"), readSample(f, "keyring.asc")
	forge := func(text []byte) []byte { return bytes.Replace(text, []byte(right), []byte(wrong), 1) }
	dir := f.TempDir()
	lookUp := func(t testing.TB, list, beside, keys []byte) (string, error) {
		for name, b := range map[string][]byte{"SUMS": list, "SUMS.asc": beside, "keys": keys} {
			testkit.Must(t, os.WriteFile(filepath.Join(dir, name), b, 0o600))
		}
		hash, _, err := Lookup(t.Context(), inFolder(dir))
		return string(hash), err
	}
	for _, name := range append(detachedSamples, "inline.asc") {
		_, err := lookUp(f, list, readSample(f, name), keys)
		testkit.Must(f, err)
		f.Add(list, readSample(f, name), keys)
		f.Add(forge(list), readSample(f, name), unarmor(keys)[0])
	}
	f.Add(slices.Concat(forge(list), inline, forge(list)), []byte{}, keys)
	f.Add(slices.Concat(forge(inline), inline), forge(inline), keys)
	f.Fuzz(func(t *testing.T, list, beside, keys []byte) {
		if hash, err := lookUp(t, list, beside, keys); err == nil && hash != "sha256:"+right {
			t.Errorf("got %s from %q and %q", hash, list, beside)
		}
	})
}

package checksums

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testkit"

	"github.com/ProtonMail/go-crypto/openpgp/packet"
)

// expect looks up a hash. wantError and wantWarning are parts of the texts, or "" for none.
func expect(t *testing.T, what string, q Query, wantError, wantWarning string) {
	t.Helper()
	var failure, warnings string
	q.Warn = func(text string) { warnings += text }
	hash, _, err := Lookup(t.Context(), q)
	if err != nil {
		failure = err.Error()
	}
	has := func(text, part string) bool { return strings.Contains(text, part) && (text == "") == (part == "") }
	if !has(failure, wantError) || !has(warnings, wantWarning) || err == nil && string(hash) != "sha256:"+right {
		t.Errorf("%s: got %s, the error %q and the warnings %q", what, hash, failure, warnings)
	}
}

func writeFiles(t *testing.T, files map[string]string) (dir string) {
	dir = t.TempDir()
	for name, text := range files {
		testkit.Must(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	return dir
}

// listOf returns a list in which each file has another hash, and the first file the right one.
func listOf(names string) string {
	list, hash := "", right
	for i, name := range strings.Fields(names) {
		list, hash = list+fmt.Sprintf("%s  %s\n", hash, name), fmt.Sprintf("%064x", i)
	}
	return list
}

func TestTypedNameWinsOverNamesOfServer(t *testing.T) {
	const chosen = "the server has chosen"
	for _, c := range []struct{ url, redirect, disposition, names, wantError, wantWarning string }{
		{"/v/a.img", "/b.img", "attachment; filename=b.img", "a.img b.img", "", ""},
		{"/files/a.img/download", "/b.img", "", "a.img b.img", "", ""},
		{"/get?file=images%2Fa.img", "/b.img", "", "a.img b.img", "", ""},
		{"/v/a%2B1.img", "", "", "a+1.img b.img", "", ""},
		{"/latest", "/b.img", "", "a.img", "", ""},

		{"/v/uefi/a.img", "", "", "uefi/a.img a.img v/uefi/a.img", "", ""},
		{"/v/a.img", "", "", "./a.img v/a.img", "", ""},
		{"/mirror/uefi/a.img", "", "", "uefi/a.img a.img old/uefi/a.img", "", ""},
		{"/current/uefi/a.img", "", "", `42\uefi\a.img 42\bios\a.img`, "", ""},
		{"/v/uefi/a.img", "", "", `uefi\a.img a.img`, "", ""},
		{"/x/a.img", "", "", "uefi/a.img bios/a.img", `"uefi/a.img", "bios/a.img"`, ""},
		{"/x/a.img", "/uefi/a.img", "attachment; filename=a.img", "uefi/a.img bios/a.img", "", chosen + ` "uefi/a.img"`},
		{"/x/a.img", "/b.img", "", "uefi/a.img bios/a.img b.img", "name different files", ""},

		{"/latest", "/a.img", "", "a.img b.img", "", chosen + ` "a.img"`},
		{"/latest", "/uefi/a.img", "attachment; filename=a.img", "uefi/a.img a.img", "", chosen},
		{"/latest", "/4711?signature=1", `attachment; filename="a.img"`, "a.img b.img", "", chosen},
		{"/latest", "", "attachment; filename*=UTF-8''%C3%A4.img", "ä.img b.img", "", chosen},
		{"/latest", "", "filename=a.img", "a.img b.img", "", chosen},
		{"/latest", "/a.img", "attachment; filename=b.img", "a.img b.img", "name different files", ""},
		{"/latest", "/c.img", "", "a.img b.img", `no file "latest"`, ""},
		{"/latest", "/missing", "", "a.img b.img", "can't ask the server for another name: The server answered 404", ""},
	} {
		web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch {
			case r.URL.Path == "/v/SUMS":
				fmt.Fprint(w, listOf(c.names))
			case r.URL.Path == "/missing":
				http.NotFound(w, r)
			case r.RequestURI == c.url && c.redirect != "":
				http.Redirect(w, r, c.redirect, http.StatusFound)
			default:
				w.Header().Set("Content-Disposition", c.disposition)
			}
		}))
		expect(t, fmt.Sprint(c), Query{List: web.URL + "/v/SUMS", URL: web.URL + c.url}, c.wantError, c.wantWarning)
		web.Close()
	}
}

func TestLocalFilesAreFoundByFolderAndLink(t *testing.T) {
	dir := writeFiles(t, map[string]string{"SUMS": listOf("uefi/a.img a.img"), "SUMS of b": listOf("b.img a.img"), "b.img": ""})
	testkit.Must(t, os.Symlink("b.img", filepath.Join(dir, "latest")))
	expect(t, "folder", Query{List: dir + "/SUMS", Path: dir + "/uefi/a.img"}, "", "")
	expect(t, "link", Query{List: dir + "/SUMS of b", Path: dir + "/latest"}, "", "")
	expect(t, "standard input", Query{List: dir + "/SUMS"}, "no file", "")
	for list, want := range map[string]string{
		"file://" + dir + "/SUMS%20of%20b": "", "file://localhost" + dir + "/SUMS of b": "", "file:" + dir + "/SUMS of b": "",
		"file://SUMS": "three slashes", "ftp://127.0.0.1/SUMS": "ftp:// are not supported", "https://user:a/b@127.0.0.1": "not valid",
	} {
		expect(t, list, Query{List: list, Path: "b.img"}, want, "")
	}
}

func TestSignaturesAreFoundBehindDownloadPagesAndRedirects(t *testing.T) {
	v, list := newVendor(t, packet.PubKeyAlgoEdDSA), listOf("a.img")
	routes := http.NewServeMux()
	for path, text := range map[string]string{
		"/files/SUMS/download": list, "/files/SUMS.asc/download": v.detached(list), "/42/SUMS": list, "/42/SUMS.sig": v.detached(list),
		"/new/SUMS": wrong + "  a.img", "/new/SUMS.asc": v.inline(list, 1),
	} {
		routes.HandleFunc(path, func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, text) })
	}
	routes.Handle("/latest", http.RedirectHandler("/42/SUMS", http.StatusFound))
	web := httptest.NewServer(routes)
	defer web.Close()
	q := inFolder(writeFiles(t, map[string]string{"keys": v.key()}))
	for path, warning := range map[string]string{"/files/SUMS/download": "", "/latest": "", "/new/SUMS": "differs from its signed copy"} {
		q.List = web.URL + path
		expect(t, path, q, "", warning)
	}
}

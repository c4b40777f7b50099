//go:build long

package node

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/cmd/tests/systest/nodetest"
)

// uploadPage uploads data as Horizon does with HORIZON_IMAGES_UPLOAD_MODE=direct. It shows the
// result in its text.
const uploadPage = `<!doctype html><p id=result>running</p><script>
const show = text => document.getElementById("result").textContent = text
fetch(%q, {method: "PUT", body: new Blob(["data from a browser"]),
	headers: {"Content-Type": "application/octet-stream", "X-Auth-Token": "token"}})
	.then(r => show("status " + r.status), e => show("refused: " + e))
</script>`

func TestBrowserUploadsFromAllowedOrigins(t *testing.T) {
	testenv.Need(t, "chromium-headless-shell")
	var upload string
	page := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/html")
		fmt.Fprintf(w, uploadPage, upload)
	}))
	defer page.Close()
	a := nodetest.On(t, testenv.Glimpse(t, "cors.allowed_origin=["+page.URL+"]").API)

	id := a.Create("from a browser", "raw")
	upload = a.Base + "/v2/images/" + id + "/file"
	if text := openInBrowser(t, page.URL); !strings.Contains(text, "status 204") {
		t.Errorf("from an allowed origin: %s", text)
	}
	if code, data := a.Text("GET", "/v2/images/"+id+"/file", ""); code != 200 || data != "data from a browser" {
		t.Errorf("the image has other data: %d %q", code, data)
	}

	id = a.Create("from another origin", "raw")
	upload = a.Base + "/v2/images/" + id + "/file"
	other := strings.Replace(page.URL, "127.0.0.1", "localhost", 1)
	if text := openInBrowser(t, other); !strings.Contains(text, "refused") {
		t.Errorf("from another origin: %s", text)
	}
	if status := a.Show(id)["status"]; status != "queued" {
		t.Errorf("a page of another origin could upload data: the image is %v", status)
	}
}

// openInBrowser returns the content of a page after its scripts have finished.
func openInBrowser(t *testing.T, url string) string {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), "chromium-headless-shell", "--no-sandbox", "--disable-gpu", "--disable-quic", "--no-first-run",
		"--disable-background-networking", "--disable-component-update", "--disable-sync", "--user-data-dir="+t.TempDir(),
		"--virtual-time-budget=20000", "--dump-dom", url).Output()
	if err != nil {
		t.Fatal(err)
	}
	return string(out)
}

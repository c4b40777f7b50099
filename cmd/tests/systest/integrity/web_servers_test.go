//go:build servers

package integrity

import (
	"bytes"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// An image has a URL as its location, like images of Glance with HTTP locations. Many
// clients download it, but the nodes read it once from a real nginx. The deletion of the
// image does not delete the file.
func TestImageOnWebServer(t *testing.T) {
	t.Parallel()
	web := testenv.Nginx(t, "")
	n := testenv.Glimpse(t, "stores.web.type=http", "stores.web.allowed_hosts=[127.0.0.1]", "import.allowed_ports=[]")
	data := testkit.DataBytes(t, 9<<20)
	testkit.Must(t, os.WriteFile(filepath.Join(web.Root, "image"), data, 0o600))
	a := nodetest.On(t, n.API)
	id := a.Create("remote", "raw")
	nodetest.ActivateAt(t, n, id, "web", web.URL+"/image?sig=hush", len(data))

	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() {
			resp, err := http.Get(n.URL("/v2/images/" + id + "/file"))
			if err != nil {
				t.Error(err)
				return
			}
			defer resp.Body.Close()
			got, err := io.ReadAll(resp.Body)
			if err != nil || resp.StatusCode != http.StatusOK || !bytes.Equal(got, data) {
				t.Errorf("%s: %d bytes, %v", resp.Status, len(got), err)
			}
		})
	}
	wg.Wait()
	log, err := os.ReadFile(filepath.Join(web.Logs, "access.log"))
	testkit.Must(t, err)
	sent := 0
	for _, m := range regexp.MustCompile(`"GET /image[^"]*" 20\d (\d+)`).FindAllStringSubmatch(string(log), -1) {
		k, err := strconv.Atoi(m[1])
		testkit.Must(t, err)
		sent += k
	}
	if sent != len(data) {
		t.Errorf("nginx sent %d bytes of an image of %d to eight clients", sent, len(data))
	}

	if code, body := a.Text("DELETE", "/v2/images/"+id, ""); code != http.StatusNoContent {
		t.Fatal(code, body)
	}
	if _, err := os.Stat(filepath.Join(web.Root, "image")); err != nil {
		t.Error("the object was deleted together with its record")
	}
	if out := n.Log(); strings.Contains(out, "hush") {
		t.Errorf("the location is in the log:\n%s", out)
	}
}

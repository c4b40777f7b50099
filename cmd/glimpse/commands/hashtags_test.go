package commands

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/client/swap"
	"glimpse/proxy/images/origin/origintest"
)

func TestReplicateCopiesHashTagAfterTheData(t *testing.T) {
	from, to := startTestNode(t, "stores.main.store_as=raw"), startTestNode(t)
	file := origintest.MakeQcow2([]byte(strings.Repeat("disk", 256)))
	tag := fmt.Sprintf("glimpse_expected_hash=sha256:%x", sha256.Sum256(file))
	fresh, begun := from.pushText("--tag "+tag, string(file)), from.pushText("--name begun --tag "+tag, string(file))
	// The target would refuse a new image with this tag, which is only a tag on an active image.
	late := from.pushText("", "data")
	r, err := http.NewRequest(http.MethodPut, from.url+"/v2/images/"+late+"/tags/glimpse_expected_hash=unknown", nil)
	testkit.Must(t, err)
	resp, err := http.DefaultClient.Do(r)
	testkit.Must(t, err)
	resp.Body.Close()
	// The command of 0.4.0 leaves such a copy.
	to.post("/v2/images", fmt.Sprintf(`{"id": %q, "container_format": "bare", "tags": [%q]}`, begun, tag), 201)
	for _, command := range []string{"copy", "compare"} {
		from.check([]string{"replicate", command, "--from", from.url, "--to", to.url}, 0)
	}
	for _, id := range []string{fresh, begun} {
		if m := to.record(id); m["status"] != "active" || m["disk_format"] != "raw" || !slices.Contains(swap.Tags(m), tag) {
			t.Errorf("the copy is %v", m)
		}
	}
	if m := to.record(late); m["status"] != "active" || !slices.Contains(swap.Tags(m), "glimpse_expected_hash=unknown") {
		t.Errorf("the copy with a late tag is %v", m)
	}
}

func TestStoreConvertNamesSkippedDisks(t *testing.T) {
	s := startTestNode(t, noStaleRecords, "stores.main.raw_tags=[golden]", "stores.main.raw_max_size=1KiB")
	file := string(origintest.MakeQcow2([]byte(strings.Repeat("disk", 256))))
	push := func(flags string) string { return s.pushText("--disk-format qcow2 --tag golden "+flags, file) }
	deactivated, selected, raw := push(""), push(""), s.pushText("", "data")
	s.post("/v2/images/"+deactivated+"/actions/deactivate", "", 204)
	reasons := map[string]string{
		push("--tag glimpse_store_as=original"): "glimpse_store_as=original",
		push("-p glimpse_store_as=original"):    "glimpse_store_as=original",
		push("--container-format ovf"):          "container_format bare",
		deactivated:                             "is deactivated",
		s.pushText("", file):                    "raw_tags",
		s.pushText("--tag golden", string(origintest.MakeQcow2([]byte(strings.Repeat("disk", 512))))): "raw_max_size",
	}
	for _, flags := range [][]string{{"--dry-run"}, nil} {
		code, out, errs := runCommand(append(append([]string{"store", "convert", "main"}, flags...), s.sets...)...)
		if code != 0 || strings.Contains(errs, selected) || strings.Contains(errs, raw) {
			t.Errorf("%v: exit code %d\n%s%s", flags, code, out, errs)
		}
		for id, reason := range reasons {
			_, rest, _ := strings.Cut(errs, "skipped "+id)
			if line, _, _ := strings.Cut(rest, "\n"); !strings.Contains(line, reason) || strings.Contains(out, id) {
				t.Errorf("%v: %s is not skipped because of %q:\n%s%s", flags, id, reason, out, errs)
			}
		}
	}
}

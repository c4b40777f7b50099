package commands

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/ops/activity"
)

func TestUsageShowsStagedDataSeparately(t *testing.T) {
	s := startTestNode(t)
	s.push("--name active --disk-format raw --container-format bare", 1000)
	send := func(method, path, kind, body string) string {
		q, err := http.NewRequestWithContext(t.Context(), method, s.url+"/v2/images"+path, strings.NewReader(body))
		testkit.Must(t, err)
		q.Header.Set("Content-Type", "application/"+kind)
		resp, err := http.DefaultClient.Do(q)
		testkit.Must(t, err)
		defer resp.Body.Close()
		b, err := io.ReadAll(resp.Body)
		testkit.Must(t, err)
		return string(b)
	}
	const staged = 30 << 10
	id := decode[struct{ ID string }](t, send("POST", "", "json", `{"owner": "lab"}`)).ID
	send("PUT", "/"+id+"/stage", "octet-stream", strings.Repeat("x", staged))
	u := decode[activity.Usage](t, s.operator("usage --json --store main", 0))
	if p, m := u.Projects[0], u.Images[0]; p.Name != "lab" || p.Staged != staged || m.ID != id || m.Staged != staged {
		t.Errorf("the largest are %+v and %+v", p, m)
	}
	if u.Bytes != 1000 || u.Staged != staged || u.Stores[0].Images != 1 {
		t.Errorf("the usage is %+v", u)
	}
	s.operator("usage --project lab", 0, "30 KiB", "Staged data stays")
	s.operator("usage --project other", 0, "takes the id")
}

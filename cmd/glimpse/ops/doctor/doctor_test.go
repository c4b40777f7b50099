package doctor

import (
	"context"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/backends"
	"glimpse/bench/testkit"
	"glimpse/cluster"
	"glimpse/proxy/sending/direct"
)

func TestCheckThatHangsHidesNoOtherOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mounted, begin := make(chan struct{}), time.Now()
		defer close(mounted)
		r := Run(t.Context(), CheckTime,
			Check{Name: "the folder", Run: func(context.Context, *Report) error { <-mounted; return nil }},
			Check{Name: "the database", Run: func(ctx context.Context, _ *Report) error { <-ctx.Done(); return ctx.Err() }},
			Check{Name: "Keystone", Run: func(context.Context, *Report) error { return nil }})
		if len(r.Findings) != 2 || len(r.Tested) != 1 || time.Since(begin) > CheckTime+graceTime {
			t.Errorf("after %s: %+v", time.Since(begin), r)
		}
	})
}

func TestSilentNodeIsFinding(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := Cluster{Members: []Member{
			{ID: "a", Name: "a"},
			{ID: "b", Name: "b"},
			{ID: "silent", Name: "silent"},
			{ID: "silent", Name: "stopping", Stopping: true},
		}}
		c.Ask = func(ctx context.Context, id, topic string, _ []byte) ([]byte, error) {
			if id == "silent" || topic == ShareTopic {
				<-ctx.Done()
				return nil, ctx.Err()
			}
			return json.Marshal(Examination{Stores: []WorkingStore{{ID: "main", Writable: true}}})
		}
		begin := time.Now()
		r := c.Examine(t.Context())
		if len(r.Findings) != 1 || fmt.Sprint(r.Findings[0].Nodes) != "[a silent]" {
			t.Errorf("findings: %+v", r.Findings)
		}
		if len(r.NotTested) != 2 || time.Since(begin) >= ClusterTime || ContactTime+ClusterTime >= time.Minute {
			t.Errorf("after %s: %+v", time.Since(begin), r)
		}
	})
}

func TestNodeThatPausesIsAskedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, during := range []string{ExamineTopic, ShareTopic, LookTopic} {
			for length, findings := range map[time.Duration]int{3 * time.Second: 0, time.Hour: 1} {
				c, begin := Cluster{Members: []Member{{ID: "a", Name: "a"}, {ID: "b", Name: "b"}}}, time.Now()
				c.Ask = func(ctx context.Context, _, topic string, _ []byte) ([]byte, error) {
					switch {
					case topic == during && time.Since(begin) < length:
						return nil, cluster.ErrUnreachable
					case topic == ShareTopic:
						return json.Marshal(c.askReaders(ctx, c.Members[1:], Probe{}))
					case topic == LookTopic:
						return json.Marshal(Seen)
					}
					return json.Marshal(Examination{Stores: []WorkingStore{{ID: "main", Writable: true}}})
				}
				if r := c.Examine(t.Context()); len(r.Findings) != findings || len(r.Tested) != 1-findings {
					t.Errorf("a pause of %s during %s: %+v", length, during, r)
				}
			}
		}
	})
}

func TestNodeWithAnotherKeystoneIsNamed(t *testing.T) {
	logins := map[string]Login{"a": {"service", "1"}, "b": {"service", "1"}, "c": {"service", "2"}, "d": {"edge", "3"}, "e": {}}
	c := Cluster{Members: []Member{
		{ID: "a", Name: "a"}, {ID: "b", Name: "b"}, {ID: "c", Name: "c"}, {ID: "d", Name: "d"}, {ID: "e", Name: "e"},
	}}
	c.Ask = func(_ context.Context, id, _ string, _ []byte) ([]byte, error) {
		return json.Marshal(Examination{Login: logins[id]})
	}
	if r := c.Examine(t.Context()); len(r.Findings) != 1 || fmt.Sprint(r.Findings[0].Nodes) != "[c]" {
		t.Errorf("%+v", r)
	}
}

func TestObjectHasTimeToAppearOnNetworkFileSystem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for lag, want := range map[time.Duration]Sighting{20 * time.Second: Seen, time.Hour: Unseen} {
			begin := time.Now()
			if got := awaitObject(t.Context(), true, func(context.Context) error {
				if time.Since(begin) < lag {
					return backends.ErrNotFound
				}
				return nil
			}); got != want || time.Since(begin) > lookTime {
				t.Errorf("lag of %s: %s after %s", lag, got, time.Since(begin))
			}
		}
		if got := awaitObject(t.Context(), true, func(context.Context) error { return backends.ErrUnavailable }); got != Unknown {
			t.Errorf("outage: %s", got)
		}
	})
}

func TestReportContainsNoSecret(t *testing.T) {
	r := Run(t.Context(), CheckTime, Check{Run: func(context.Context, *Report) error { return errors.New("mysql://u:s3cret@db/\nfails") }})
	if text := fmt.Sprint(r); strings.Contains(text, "s3cret") || strings.Contains(text, "\n") || len(r.Findings) != 1 {
		t.Error(text)
	}
}

func TestTokenOfNovaReachesOnlyIdentifiedNodes(t *testing.T) {
	node := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if w.Header().Set("X-Glimpse-Node", "n1"); r.URL.Path != "/healthcheck" {
			t.Errorf("%s got %s", r.Host, r.URL)
		}
	})
	plain, secure := httptest.NewServer(node), httptest.NewTLSServer(node)
	defer plain.Close()
	defer secure.Close()
	dir := t.TempDir()
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: secure.Certificate().Raw})
	testkit.Must(t, os.WriteFile(filepath.Join(dir, "ca.pem"), ca, 0o600))
	for subject, target := range map[string]direct.PreviewTarget{
		"unencrypted":         {ID: "n1", Endpoint: plain.URL},
		"other_server":        {ID: "n2", Endpoint: secure.URL},
		"certificate_refused": {ID: "n1", Endpoint: strings.Replace(secure.URL, "127.0.0.1", "localhost", 1)},
	} {
		balancer := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			json.NewEncoder(w).Encode(direct.Preview{Enabled: true, Targets: []direct.PreviewTarget{target}})
		}))
		file := filepath.Join(dir, "nova.conf")
		testkit.Must(t, os.WriteFile(file, []byte("[glance]\ncafile = "+dir+"/ca.pem\nendpoint_override = "+balancer.URL), 0o600))
		if r := ExamineHypervisor(t.Context(), file); len(r.Findings) != 1 || r.Findings[0].Subject != subject {
			t.Errorf("%s: %+v", subject, r)
		}
		balancer.Close()
	}
}

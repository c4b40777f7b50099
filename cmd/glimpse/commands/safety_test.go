package commands

import (
	"bytes"
	"context"
	"crypto/sha512"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
	"uuid"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/cmd/glimpse/node/storage"
	"glimpse/proxy/access/links"
	"glimpse/proxy/images/origin/origintest"
	"glimpse/registry"
	"glimpse/registry/base/secret"
	"glimpse/registry/sqlstore"
)

// These tests show that the flags of commands reach the code that protects data.

// noStaleRecords makes a node show at once what a command has changed in the database.
const noStaleRecords = "registry.max_staleness=0s"

func (s testService) pushText(flags, text string) (id string) {
	s.t.Helper()
	file := filepath.Join(s.t.TempDir(), "disk")
	testkit.Must(s.t, os.WriteFile(file, []byte(text), 0o600))
	return strings.TrimSpace(s.user("push -q "+file+" "+flags, 0))
}

func (s testService) record(id string) imageapi.Record {
	s.t.Helper()
	return decode[struct{ Image imageapi.Record }](s.t, s.user("image show --json "+id, 0)).Image
}

// post sends a request for which glimpse has no command.
func (s testService) post(path, body string, want int) {
	s.t.Helper()
	resp, err := http.Post(s.url+path, "application/json", strings.NewReader(body))
	testkit.Must(s.t, err)
	if resp.Body.Close(); resp.StatusCode != want {
		s.t.Errorf("POST %s %s: %s, want %d", path, body, resp.Status, want)
	}
}

func TestLinkHasLifetimeAndContentOfItsFlags(t *testing.T) {
	options := links.Options{Keys: []secret.Text{secret.Text(strings.Repeat("k", 32))}}
	s := startTestNode(t, "links.keys=["+options.Keys[0].Reveal()+"]")
	disk := strings.Repeat("disk", 256)
	file := string(origintest.MakeQcow2([]byte(disk)))
	id := s.pushText("", file)
	for flags, want := range map[string]string{"": file, "--raw": disk} {
		link := strings.TrimSpace(s.user("image link --expires 30m "+id+" "+flags, 0))
		_, signature, _ := strings.Cut(link, "=")
		if _, err := options.Check(id, signature, time.Now().Add(30*time.Minute+time.Second)); err == nil {
			t.Errorf("%s is valid for longer", link)
		}
		resp, err := http.Get(link)
		testkit.Must(t, err)
		got, err := io.ReadAll(resp.Body)
		if resp.Body.Close(); err != nil || string(got) != want {
			t.Errorf("%q: %s with %d bytes: %v", flags, resp.Status, len(got), err)
		}
	}
	s.user("image link --expires 10ms "+id, 2) // the service would take 0 seconds for its default
}

// The service names another hash in the record and beside the manifest. Only the hash of the whole file shows that.
func TestPullVerifiesHashOnRequest(t *testing.T) {
	s := startTestNode(t)
	id := s.pushText("", "disk")
	right, wrong := fmt.Sprintf("%x", sha512.Sum512([]byte("disk"))), fmt.Sprintf("%x", sha512.Sum512(nil))
	target, err := url.Parse(s.url)
	testkit.Must(t, err)
	forward := httputil.NewSingleHostReverseProxy(target)
	forward.ModifyResponse = func(r *http.Response) error {
		defer r.Body.Close()
		body, err := io.ReadAll(r.Body)
		r.Body = io.NopCloser(bytes.NewReader(bytes.ReplaceAll(body, []byte(right), []byte(wrong))))
		r.Header.Set("X-Glimpse-Image-Hash", "sha512:"+wrong)
		return err
	}
	front := httptest.NewServer(forward)
	defer front.Close()
	s.url = front.URL
	s.user("pull "+id+" -", 0, "disk")
	file := filepath.Join(t.TempDir(), "disk")
	s.user("pull --verify-hash "+id+" "+file, 5)
	if _, err := os.Stat(file); err == nil {
		t.Error("the file has appeared")
	}
}

func TestCommandsRemoveOnlyWhatTheirFlagsName(t *testing.T) {
	s := startTestNode(t, noStaleRecords)
	kept, deleted := s.pushText("", string(origintest.MakeQcow2([]byte(strings.Repeat("disk", 256))))), s.pushText("", "data")
	s.user("image delete --dry-run "+kept, 0)
	s.user("image delete "+deleted, 0)
	s.operator("store convert main --dry-run", 0, kept)
	s.operator("db remove", 1, "--yes")
	if m := s.record(kept); m["disk_format"] != "qcow2" {
		t.Errorf("got %v", m)
	}

	// The rows of a deleted image keep other users from taking its id.
	sameID := `{"id": "` + deleted + `"}`
	s.operator("db purge --images", 0)
	s.post("/v2/images", sameID, 409)
	time.Sleep(time.Until(time.Now().Truncate(time.Second).Add(time.Second))) // the database counts whole seconds
	s.operator("db purge --age 0s", 0)
	s.post("/v2/images", sameID, 409)
	s.operator("db purge --age 0s --images", 0)
	s.post("/v2/images", sameID, 201)
}

func TestPurgeOfImagesFreesTheIDOfALostFile(t *testing.T) {
	database := "sqlite:" + filepath.Join(t.TempDir(), "registry.db")
	s := startTestNode(t, "registry.url="+database, noStaleRecords)
	id := s.pushText("", "data")
	s.user("image delete "+id, 0)
	db, err := sqlstore.Open(t.Context(), sqlstore.Config{URL: database})
	testkit.Must(t, err)
	defer db.Close()
	_, err = db.Deletions.ReleaseObject(t.Context(), id, "local", registry.UnknownNode, secret.Text("file:///lost/"+id))
	testkit.Must(t, err)
	time.Sleep(time.Until(time.Now().Truncate(time.Second).Add(time.Second))) // the database counts whole seconds
	s.operator("db purge --age 0s", 0)
	s.operator("db purge --images", 0)
	s.operator("db purge --age 0s --images", 0, "no node has found: image "+id)
	s.post("/v2/images", `{"id": "`+id+`"}`, 201)
}

func TestDamagedDataFailsCommandsAndIsNotCopied(t *testing.T) {
	dir, second := t.TempDir(), t.TempDir()
	s := startTestNode(t, "default_store=main", "stores.main.path="+dir, "stores.second.type=file", "stores.second.path="+second,
		"audit.store_period=0s", noStaleRecords)
	id := s.pushText("", "good data")
	s.operator("store verify main", 0)
	file := filepath.Join(dir, id)
	info, err := os.Stat(file)
	testkit.Must(t, err)
	testkit.Must(t, os.WriteFile(file, []byte("evil data"), 0o600))
	testkit.Must(t, os.Chtimes(file, info.ModTime(), info.ModTime()))
	s.operator("store copy --all --to second", 1, "1 failed")
	s.operator("store verify main", 1, "1 damaged")
	if copies, _ := filepath.Glob(filepath.Join(second, id+"*")); len(copies) > 0 || s.record(id)["stores"] != "main" {
		t.Errorf("the image has the copies %v", copies)
	}
}

func TestRestoredCopyDeletesNothingBeforeClaim(t *testing.T) {
	dir, backup := t.TempDir(), filepath.Join(t.TempDir(), "backup")
	store := []string{"stores.main.path=" + dir, "stores.main.shared=true"}
	original := startTestNode(t, store...)
	id := original.pushText("", "data")
	original.operator("db backup "+backup, 0)
	database := "registry.url=sqlite:" + filepath.Join(t.TempDir(), "copy.db")
	commands := testService{t: t, sets: []string{"--set", database, "--set", "data_dir=" + t.TempDir(), "--set", store[0]}}
	commands.operator("db restore "+backup, 0, "glimpse db claim")
	commands.operator("db restore "+backup, 1, "--replace")

	restored := startTestNode(t, append(store, database)...)
	restored.user("image delete "+id, 0)
	testkit.WaitUntil(t, "the reaper refuses", func() bool { // the command does not wait for a slow run
		_, out, errs := runCommand(append([]string{"service", "run", "reaper"}, restored.sets...)...)
		return strings.Contains(out+errs, "No stored data is deleted")
	})
	if _, err := os.Stat(filepath.Join(dir, id)); err != nil {
		t.Fatalf("the data of the original: %v", err)
	}
	restored.operator("db claim", 0)
	restored.operator("service run reaper", 0)
	testkit.WaitUntil(t, "the data goes after the claim", func() bool {
		_, err := os.Stat(filepath.Join(dir, id))
		return errors.Is(err, fs.ErrNotExist)
	})
}

func TestReplicateCopiesOnlyWhatItsFlagsName(t *testing.T) {
	from, to := startTestNode(t), startTestNode(t, "api.image_size_cap=100")
	replicate := func(line string, code int, want ...string) {
		t.Helper()
		from.check(append(strings.Fields("replicate "+line), "--from", from.url, "--to", to.url), code, want...)
	}
	const selected = "--tag golden --visibility public -p owner=p"
	id := from.pushText(selected, "data")
	for _, flags := range []string{
		"--visibility public -p owner=p", "--tag golden --visibility private -p owner=p", "--tag golden --visibility public -p owner=q",
	} {
		from.pushText(flags, "secret")
	}
	from.post("/v2/images/"+id+"/actions/deactivate", "", 204)
	replicate("copy --dry-run", 0)
	to.user("image show "+id, 3)
	const copySelected = "copy --tag golden --visibility public --owner p --to-visibility private --to-project other"
	replicate(copySelected, 0)
	ids, m := strings.Fields(to.user("image list --ids", 0)), to.record(id)
	if len(ids) != 1 || m["visibility"] != "private" || m["owner"] != "other" || m["status"] != "deactivated" {
		t.Errorf("the target has %v, and the copy is %v", ids, m)
	}
	from.post("/v2/images/"+id+"/actions/reactivate", "", 204)
	replicate(copySelected, 0)
	if m := to.record(id); m["status"] != "active" {
		t.Errorf("the copy is %v", m)
	}
	to.user("image delete "+id, 0)
	replicate(copySelected, 1)

	// An image becomes visible only with the right data.
	tooLarge, different := from.pushText("--visibility public", strings.Repeat("x", 101)), from.pushText("--visibility public", "good")
	to.pushText("--visibility private --id "+different, "evil")
	replicate("compare "+different, 7)
	for _, id := range []string{tooLarge, different} {
		replicate("copy "+id, 1)
		if m := to.record(id); m["visibility"] != "private" {
			t.Errorf("the copy is %v", m)
		}
	}
}

func TestStoreCommandsChangeOnlySelectedData(t *testing.T) {
	s := startTestNode(t, noStaleRecords, "stores.main.raw_tags=[golden]")
	file := string(origintest.MakeQcow2([]byte(strings.Repeat("disk", 256))))
	selected, named, other := s.pushText("--tag golden", file), s.pushText("", file), s.pushText("", file)
	s.operator("store convert main "+named, 0, "1 converted")
	s.operator("store convert main", 0, "1 converted")
	for id, want := range map[string]string{selected: "raw", named: "raw", other: "qcow2"} {
		if m := s.record(id); m["disk_format"] != want {
			t.Errorf("got %v, want %s", m, want)
		}
	}

	// The database does not know this copy, but its writer is still at work.
	flags := configFlags{Set: slices.DeleteFunc(slices.Clone(s.sets), func(arg string) bool { return arg == "--set" })}
	testkit.Must(t, flags.withStores(t.Context(), func(ctx context.Context, stores *storage.Admin) error {
		w, err := stores.Stores().ByID("main").Backend.Create(ctx, uuid.New().String()+"-"+strings.Repeat("a", 32), 4)
		testkit.Must(t, err)
		defer w.Cancel()
		_, err = w.Write([]byte("data"))
		s.operator("store clean", 0, "deleted 0 ")
		s.operator("store clean --idle 0s", 0, "deleted 1 ")
		return err
	}))
}

func TestOnlyTheOwnerReadsSecretsOfNewCluster(t *testing.T) {
	dir := t.TempDir()
	s := testService{t: t}
	s.operator("cluster init --label test --dir "+dir, 0)
	s.operator("cluster cert --ca "+dir+"/ca.pem --ca-key "+dir+"/ca-key.pem --set data_dir="+dir+" --set cluster.label=test"+
		" --set registry.url=http://127.0.0.1:1 --set cluster.tls.ca="+dir+"/ca.pem --set cluster.tls.cert="+dir+"/node.pem"+
		" --set cluster.tls.key="+dir+"/node-key.pem", 0)
	for _, name := range []string{"ca-key.pem", "gossip.keys", "node-key.pem"} {
		info, err := os.Stat(filepath.Join(dir, name))
		testkit.Must(t, err)
		if info.Mode().Perm() != 0o600 {
			t.Errorf("%s has the mode %v", name, info.Mode())
		}
	}
}

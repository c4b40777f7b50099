package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"

	"glimpse/bench/testenv"
)

// glimpse is the node that is measured.
type glimpse struct {
	*process
	binary, dir string
	sets        []string
	api, ops    int
	token       string
	base        string // URL of another server's Image API; "" for the node itself

	folders []*testenv.FaultyFolder // the node sees these views in place of their folders
}

// startNode starts a node with a new data folder. sets contains settings.
func (l *workload) startNode(name string, sets ...string) *glimpse {
	g := l.newNode(sets...)
	l.reportConfig(strings.TrimSpace("glimpse "+name), strings.Join(sets, " "))
	l.check(g.restart(l.ctx))
	return g
}

// newNode returns a node that is not running.
func (l *workload) newNode(sets ...string) *glimpse {
	g := &glimpse{binary: l.binary, dir: filepath.Join(l.TempDir(), "data"), api: l.freePort(), ops: l.freePort(), sets: sets}
	l.Cleanup(g.stop)
	return g
}

func (l *workload) freePort() int {
	port, err := testenv.FreePort()
	l.check(err)
	return port
}

// stop stops the node if it is running.
func (g *glimpse) stop() {
	if g.process != nil {
		g.process.stop()
		g.process = nil
	}
}

// restart restarts the node, so that its memory cache is empty.
func (g *glimpse) restart(ctx context.Context) (err error) {
	g.stop()
	if err := g.launch(); err != nil {
		return err
	}
	return g.waitUntilReady(ctx)
}

// waitUntilReady adds the end of the node's log to an error.
func (g *glimpse) waitUntilReady(ctx context.Context) error {
	if err := waitFor(ctx, g.opsURL("/readyz")); err != nil {
		log := readText(filepath.Join(g.dir, filepath.Base(g.binary)+".log"))
		return fmt.Errorf("%w: %s", err, log[max(0, len(log)-1000):])
	}
	return nil
}

// launch starts the process of the node.
func (g *glimpse) launch() (err error) {
	if err := os.MkdirAll(g.dir, 0o750); err != nil {
		return err
	}
	cmd := exec.Command(g.binary, g.arguments("serve")...)
	testenv.ShowFolders(cmd, g.folders...)
	g.process, err = startCommand(g.dir, cmd)
	return err
}

// arguments returns a command with the node's settings.
func (g *glimpse) arguments(command ...string) []string {
	for _, s := range append([]string{
		"data_dir=" + g.dir, "log.level=warn", "listen.api=127.0.0.1:" + strconv.Itoa(g.api), "listen.ops=127.0.0.1:" + strconv.Itoa(g.ops),
	}, g.sets...) {
		command = append(command, "--set", s)
	}
	return command
}

// restartCold restarts the node and deletes its disk cache.
func (g *glimpse) restartCold(ctx context.Context) error {
	g.stop()
	if err := os.RemoveAll(filepath.Join(g.dir, "cache")); err != nil {
		return err
	}
	return g.restart(ctx)
}

func (g *glimpse) opsURL(path string) string {
	return fmt.Sprintf("http://127.0.0.1:%d%s", g.ops, path)
}

func (g *glimpse) url(path string) string {
	if g.base != "" {
		return g.base + path
	}
	return fmt.Sprintf("http://127.0.0.1:%d%s", g.api, path)
}

func (g *glimpse) file(id string) string { return g.url("/v2/images/" + id + "/file") }

func (g *glimpse) newImage(ctx context.Context) (string, error) { return g.newImageOf(ctx, "raw") }

// newImageOf creates an image with this disk_format.
func (g *glimpse) newImageOf(ctx context.Context, format string) (string, error) {
	b, err := g.send(ctx, http.MethodPost, g.url("/v2/images"), map[string]string{"name": "bench", "disk_format": format, "container_format": "bare"})
	var r imageRecord
	if err == nil {
		err = json.Unmarshal(b, &r)
	}
	return r.ID, err
}

// send sends a request and returns the body of the answer. body is sent as JSON, unless it is nil.
func (g *glimpse) send(ctx context.Context, method, url string, body any) ([]byte, error) {
	var in io.Reader = http.NoBody
	if body != nil {
		b, err := json.Marshal(body)
		if err != nil {
			return nil, err
		}
		in = bytes.NewReader(b)
	}
	r, err := http.NewRequestWithContext(ctx, method, url, in)
	if err != nil {
		return nil, err
	}
	r.Header.Set("Content-Type", "application/json")
	if method == http.MethodPatch {
		r.Header.Set("Content-Type", "application/openstack-images-v2.1-json-patch")
	}
	if g.token != "" {
		r.Header.Set("X-Auth-Token", g.token)
	}
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode/100 != 2 {
		err = fmt.Errorf("%s %s: %s: %.1000s", method, url, resp.Status, b)
	}
	return b, err
}

// rename gives an image a new name.
func (g *glimpse) rename(ctx context.Context, id string) error {
	change := []map[string]string{{"op": "replace", "path": "/name", "value": rand.Text()}}
	_, err := g.send(ctx, http.MethodPatch, g.url("/v2/images/"+id), change)
	return err
}

// remove deletes an image.
func (g *glimpse) remove(ctx context.Context, id string) error {
	_, err := g.send(ctx, http.MethodDelete, g.url("/v2/images/"+id), nil)
	return err
}

// imageRecord is a part of the record of an image.
type imageRecord struct {
	ID, Status string
	Stores     string
	Hash       string `json:"os_hash_value"`
}

func (g *glimpse) show(ctx context.Context, id string) (r imageRecord, err error) {
	b, err := g.send(ctx, http.MethodGet, g.url("/v2/images/"+id), nil)
	if err == nil {
		err = json.Unmarshal(b, &r)
	}
	return r, err
}

// uploadFile uploads a file as a new image and returns its id.
func (l *workload) uploadFile(g *glimpse, file string) string {
	id, err := g.newImage(l.ctx)
	l.check(err)
	l.check(uploadBody(l.ctx, g.file(id), file))
	return id
}

// push uploads a file, deletes it, and returns the id of the image.
func (l *workload) push(g *glimpse, file string) (id string) {
	id = strings.TrimSpace(l.run(l.binary, "push", "-q", "--endpoint", g.url(""), file))
	l.check(os.Remove(file))
	return id
}

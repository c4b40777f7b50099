//go:build servers

package packages

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// imageConfig contains the parts of a container's configuration that the test uses.
type imageConfig struct {
	Architecture string
	Config       struct {
		User, WorkingDir string
		Env, Entrypoint  []string
		Cmd              []string
		Healthcheck      struct{ Test []string }
		Labels           map[string]string
	}
}

// unpackImage writes the files of the image to a folder, and returns its configuration. It follows the
// references of the OCI layout.
func unpackImage(t *testing.T, archive, dir string) (config imageConfig) {
	t.Helper()
	files := map[string][]byte{}
	f, err := os.Open(archive)
	testkit.Must(t, err)
	defer f.Close()
	readTar(t, f, func(h *tar.Header, r io.Reader) {
		if files[h.Name], err = io.ReadAll(r); err != nil {
			t.Fatal(err)
		}
	})
	type descriptor struct{ Digest string }
	decode := func(name string, v any) {
		if err := json.Unmarshal(files[name], v); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
	}
	blob := func(d descriptor) string { return "blobs/" + strings.Replace(d.Digest, ":", "/", 1) }
	var index struct{ Manifests []descriptor }
	decode("index.json", &index)
	var manifest struct {
		Config descriptor
		Layers []descriptor
	}
	decode(blob(index.Manifests[0]), &manifest)
	decode(blob(manifest.Config), &config)
	for _, l := range manifest.Layers {
		z, err := gzip.NewReader(bytes.NewReader(files[blob(l)]))
		testkit.Must(t, err)
		readTar(t, z, func(h *tar.Header, r io.Reader) {
			path := filepath.Join(dir, h.Name)
			if h.Typeflag == tar.TypeDir {
				err = os.MkdirAll(path, 0o755)
			} else {
				var data []byte
				if data, err = io.ReadAll(r); err == nil {
					err = os.WriteFile(path, data, 0o600)
				}
			}
			// The mode is set last, because chown clears parts of it.
			if err = errors.Join(err, os.Chown(path, h.Uid, h.Gid), os.Chmod(path, h.FileInfo().Mode())); err != nil {
				t.Fatal(err)
			}
		})
	}
	return config
}

func readTar(t *testing.T, r io.Reader, use func(*tar.Header, io.Reader)) {
	t.Helper()
	for tr := tar.NewReader(r); ; {
		h, err := tr.Next()
		if errors.Is(err, io.EOF) {
			return
		}
		testkit.Must(t, err)
		use(h, tr)
	}
}

func TestContainerImageServesAsNormalUser(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("only root can use another root folder")
	}
	archives, err := filepath.Glob(filepath.Join(buildPackages(t), "*.oci.tar"))
	if err != nil || len(archives) != 1 {
		t.Fatal(archives, err)
	}
	root, err := os.MkdirTemp("", "glimpse-container-")
	testkit.Must(t, err)
	defer os.RemoveAll(root)
	testkit.Must(t, os.Chmod(root, 0o755))
	c := unpackImage(t, archives[0], root).Config
	if c.User != "42415:42415" || c.Labels["org.opencontainers.image.version"] != version {
		t.Errorf("%+v", c)
	}
	config, err := os.ReadFile(filepath.Join(root, "etc/glimpse/glimpse.yaml"))
	if !bytes.Contains(config, []byte("\n  mode: none\n")) {
		t.Errorf("the container refuses the accounts of its host: %v\n%s", err, config)
	}
	var env []string
	for _, name := range []string{"API", "OPS"} {
		port, err := testenv.FreePort()
		testkit.Must(t, err)
		env = append(env, fmt.Sprintf("GLIMPSE_LISTEN_%s=127.0.0.1:%d", name, port))
	}
	start := func(log *bytes.Buffer, args ...string) *exec.Cmd {
		cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
		cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr = c.WorkingDir, slices.Concat(c.Env, env, []string{"TZ=Asia/Tokyo"}), log, log
		cmd.SysProcAttr = &syscall.SysProcAttr{Chroot: root, Credential: &syscall.Credential{Uid: 42415, Gid: 42415}}
		testkit.Must(t, cmd.Start())
		return cmd
	}
	var log, checkLog bytes.Buffer
	server := start(&log, append(c.Entrypoint, c.Cmd...)...)
	checkHealth := func() error {
		checkLog.Reset()
		return start(&checkLog, c.Healthcheck.Test[1:]...).Wait()
	}
	for deadline := time.Now().Add(testkit.WaitLimit); checkHealth() != nil; time.Sleep(100 * time.Millisecond) {
		if time.Now().After(deadline) {
			_ = server.Process.Kill()
			_ = server.Wait()
			t.Fatalf("not healthy: %s\n%s", checkLog.String(), log.String())
		}
	}
	testkit.Must(t, server.Process.Signal(syscall.SIGTERM))
	if err := server.Wait(); err != nil {
		t.Errorf("%v\n%s", err, log.String())
	}
	if !strings.Contains(log.String(), "+09:00") {
		t.Errorf("the log ignores the time zone:\n%s", log.String())
	}
	if checkHealth() == nil {
		t.Errorf("the health check succeeds without a node:\n%s", checkLog.String())
	}
	roots, err := os.ReadFile(filepath.Join(root, "etc/ssl/certs/ca-certificates.crt"))
	if err != nil || bytes.Count(roots, []byte("BEGIN CERTIFICATE")) < 100 {
		t.Errorf("%d bytes of CA certificates, %v", len(roots), err)
	}
}

//go:build ignore

// Command image writes a container image with one binary, without a container engine. The file works
// with docker load, podman load, skopeo and ctr. The libraries are in .ci/packaging/go.mod, and the
// build tag keeps them out of the go.mod of the product:
//
//	go run -modfile=.ci/packaging/go.mod cmd/packages/image/main.go BINARY FILE
//
// The environment contains ARCH, VERSION and SOURCE_DATE_EPOCH.
package main

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/types"
	"golang.org/x/crypto/x509roots/fallback/bundle"
)

// userID is the user and the group of the process. Kolla's images of Glance have the same ids, so that both
// can use the same folder of images.
const userID = 42415

func main() {
	if len(os.Args) != 3 {
		fmt.Fprintln(os.Stderr, "usage: image BINARY FILE")
		os.Exit(2)
	}
	if err := writeImage(os.Args[1], os.Args[2]); err != nil {
		fmt.Fprintln(os.Stderr, "image:", err)
		os.Exit(1)
	}
}

func writeImage(binary, target string) error {
	seconds, err := strconv.ParseInt(os.Getenv("SOURCE_DATE_EPOCH"), 10, 64)
	if err != nil {
		return fmt.Errorf("SOURCE_DATE_EPOCH: %w", err)
	}
	created := time.Unix(seconds, 0).UTC()
	program, err := os.ReadFile(binary)
	if err != nil {
		return err
	}
	config, err := os.ReadFile("cmd/packages/glimpse.yaml")
	if err != nil {
		return err
	}
	// The accounts of the host are unknown in a container, and can't join its group.
	config = bytes.Replace(config, []byte("\n  mode: local\n"), []byte("\n  mode: none\n"), 1)
	img, err := buildImage(created, [][]file{systemFiles(config), {{name: "usr/bin/glimpse", mode: 0o755, data: program}}})
	if err != nil {
		return err
	}
	return writeArchive(img, target, created)
}

// file is a file or, without data, a folder of the image.
type file struct {
	name string
	mode int64
	user int
	data []byte
}

// systemFiles returns all files except the program.
func systemFiles(config []byte) []file {
	var roots bytes.Buffer
	for root := range bundle.Roots() {
		_ = pem.Encode(&roots, &pem.Block{Type: "CERTIFICATE", Bytes: root.Certificate}) // a buffer has no errors
	}
	return []file{
		{name: "etc/group", mode: 0o644, data: fmt.Appendf(nil, "root:x:0:\nglimpse:x:%d:\n", userID)},
		{name: "etc/passwd", mode: 0o644, data: fmt.Appendf(nil, "root:x:0:0:root:/:/sbin/nologin\nglimpse:x:%d:%[1]d:Glimpse:/var/lib/glimpse:/sbin/nologin\n", userID)},
		{name: "etc/glimpse/glimpse.yaml", mode: 0o644, data: config},
		{name: "etc/ssl/certs/ca-certificates.crt", mode: 0o644, data: roots.Bytes()},
		{name: "tmp", mode: 0o1777},
		{name: "var/lib/glimpse", mode: 0o750, user: userID},
	}
}

func buildImage(created time.Time, layers [][]file) (v1.Image, error) {
	img := mutate.ConfigMediaType(mutate.MediaType(empty.Image, types.OCIManifestSchema1), types.OCIConfigJSON)
	for _, files := range layers {
		data, err := writeLayer(files, created)
		if err != nil {
			return nil, err
		}
		layer, err := tarball.LayerFromOpener(func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(data)), nil }, tarball.WithMediaType(types.OCILayer), tarball.WithCompressedCaching)
		if err != nil {
			return nil, err
		}
		if img, err = mutate.Append(img, mutate.Addendum{Layer: layer, History: v1.History{Created: v1.Time{Time: created}, CreatedBy: "cmd/packages/image"}}); err != nil {
			return nil, err
		}
	}
	config, err := img.ConfigFile()
	if err != nil {
		return nil, err
	}
	config = config.DeepCopy()
	config.Architecture, config.OS, config.Created = os.Getenv("ARCH"), "linux", v1.Time{Time: created}
	config.Config = v1.Config{
		User:         fmt.Sprintf("%d:%[1]d", userID),
		Env:          []string{"PATH=/usr/bin"},
		Entrypoint:   []string{"/usr/bin/glimpse"},
		Cmd:          []string{"serve"},
		WorkingDir:   "/var/lib/glimpse",
		Volumes:      map[string]struct{}{"/var/lib/glimpse": {}},
		ExposedPorts: map[string]struct{}{"9292/tcp": {}, "9293/tcp": {}, "7946/tcp": {}, "7946/udp": {}},
		StopSignal:   "SIGTERM",
		// Docker uses this check, others ignore it. It asks the operator API of the node.
		Healthcheck: &v1.HealthConfig{Test: []string{"CMD", "/usr/bin/glimpse", "service", "list"}, Interval: 30 * time.Second, Timeout: 10 * time.Second, StartPeriod: time.Minute},
		Labels: map[string]string{
			"org.opencontainers.image.title":       "glimpse",
			"org.opencontainers.image.description": "OpenStack Image service with a shared cache",
			"org.opencontainers.image.version":     os.Getenv("VERSION"),
			"org.opencontainers.image.created":     created.Format(time.RFC3339),
			"org.opencontainers.image.licenses":    "Apache-2.0",
		},
	}
	return mutate.ConfigFile(img, config)
}

// writeLayer returns a tar file with the files and their parent folders.
func writeLayer(files []file, created time.Time) ([]byte, error) {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	known := map[string]bool{".": true}
	add := func(f file) error {
		h := tar.Header{Name: f.name, Mode: f.mode, Uid: f.user, Gid: f.user, Size: int64(len(f.data)), ModTime: created, Typeflag: tar.TypeReg, Format: tar.FormatPAX}
		if f.data == nil {
			h.Name, h.Typeflag, known[f.name] = f.name+"/", tar.TypeDir, true
		}
		if err := w.WriteHeader(&h); err != nil {
			return err
		}
		_, err := w.Write(f.data)
		return err
	}
	for _, f := range files {
		var parents []string
		for dir := filepath.Dir(f.name); !known[dir]; dir = filepath.Dir(dir) {
			parents = append([]string{dir}, parents...)
		}
		for _, dir := range parents {
			if err := add(file{name: dir, mode: 0o755}); err != nil {
				return nil, err
			}
		}
		if err := add(f); err != nil {
			return nil, err
		}
	}
	err := w.Close()
	return b.Bytes(), err
}

// writeArchive writes a tar file with an OCI layout. As in the files of docker save, manifest.json
// describes the same image for versions of Docker that do not read the layout.
func writeArchive(img v1.Image, target string, created time.Time) error {
	dir, err := os.MkdirTemp("", "glimpse-image-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	path, err := layout.Write(dir, empty.Index)
	if err != nil {
		return err
	}
	tag := strings.NewReplacer("+", "-", "~", "-").Replace(os.Getenv("VERSION"))
	if err := path.AppendImage(img, layout.WithPlatform(v1.Platform{OS: "linux", Architecture: os.Getenv("ARCH")}), layout.WithAnnotations(map[string]string{
		"org.opencontainers.image.ref.name": tag,
		"io.containerd.image.name":          "docker.io/library/glimpse:" + tag,
	})); err != nil {
		return err
	}
	manifest, err := img.Manifest()
	if err != nil {
		return err
	}
	blob := func(d v1.Descriptor) string { return "blobs/sha256/" + d.Digest.Hex }
	var layers []string
	for _, l := range manifest.Layers {
		layers = append(layers, blob(l))
	}
	text, err := json.Marshal([]map[string]any{{"Config": blob(manifest.Config), "RepoTags": []string{"glimpse:" + tag}, "Layers": layers}})
	if err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(dir, "manifest.json"), text, 0o600); err != nil {
		return err
	}
	return writeTar(dir, target, created)
}

// writeTar writes the files of a folder in the order of their names.
func writeTar(dir, target string, created time.Time) error {
	out, err := os.Create(target)
	if err != nil {
		return err
	}
	defer out.Close()
	w := tar.NewWriter(out)
	root := os.DirFS(dir)
	err = fs.WalkDir(root, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		data, err := fs.ReadFile(root, name)
		if err != nil {
			return err
		}
		if err := w.WriteHeader(&tar.Header{Name: name, Mode: 0o644, Size: int64(len(data)), ModTime: created, Typeflag: tar.TypeReg}); err != nil {
			return err
		}
		_, err = w.Write(data)
		return err
	})
	if err != nil {
		return err
	}
	if err := w.Close(); err != nil {
		return err
	}
	return out.Close()
}

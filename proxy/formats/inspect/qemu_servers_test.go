//go:build servers

package inspect

import (
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testkit"
)

// inspectFile streams a file as an upload would.
func inspectFile(t *testing.T, path string) Result {
	t.Helper()
	f, err := os.Open(path)
	testkit.Must(t, err)
	defer func() { _ = f.Close() }()
	i := New()
	if _, err := io.CopyBuffer(struct{ io.Writer }{i}, struct{ io.Reader }{f}, make([]byte, 100_000)); err != nil {
		t.Fatal(err)
	}
	return i.Finish()
}

// qemu runs qemu-img in dir.
func qemu(t *testing.T, dir string, args ...string) []byte {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "qemu-img", args...)
	cmd.Dir = dir
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("qemu-img %s: %v\n%s", strings.Join(args, " "), err, &stderr)
	}
	return out
}

// qemuFiles writes images of every format and option that matters, made by qemu-img,
// into dir.
func qemuFiles(t *testing.T, dir string) {
	t.Helper()
	work := t.TempDir()
	data := make([]byte, 8<<20)
	copy(data[1<<20:], strings.Repeat("some data ", 100_000))
	testkit.Must(t, os.WriteFile(filepath.Join(work, "source.raw"), data, 0o600))
	for name, c := range map[string]struct{ driver, options string }{
		"raw":                  {"raw", ""},
		"qcow2-v2":             {"qcow2", "compat=0.10"},
		"qcow2-v3":             {"qcow2", "compat=1.1"},
		"qcow2-zstd":           {"qcow2", "compression_type=zstd"},
		"qcow2-lazy-refcounts": {"qcow2", "lazy_refcounts=on"},
		"qcow2-extended-L2":    {"qcow2", "extended_l2=on,cluster_size=128k"},
		"qcow2-data-file":      {"qcow2", "data_file=data.raw"},
		"qcow2-raw-data-file":  {"qcow2", "data_file=data.raw,data_file_raw=on"},
		"qcow-v1":              {"qcow", ""},
		"qed":                  {"qed", ""},
		"parallels":            {"parallels", ""},
		"vmdk":                 {"vmdk", "subformat=monolithicSparse"},
		"vmdk-v6":              {"vmdk", "subformat=monolithicSparse,compat6"},
		"vmdk-stream":          {"vmdk", "subformat=streamOptimized"},
		"vmdk-flat":            {"vmdk", "subformat=monolithicFlat"},
		"vmdk-split":           {"vmdk", "subformat=twoGbMaxExtentSparse"},
		"vmdk-split-flat":      {"vmdk", "subformat=twoGbMaxExtentFlat"},
		"vhd":                  {"vpc", "subformat=dynamic,force_size=on"},
		"vhd-fixed":            {"vpc", "subformat=fixed,force_size=on"},
		"vhdx":                 {"vhdx", ""},
		"vhdx-fixed":           {"vhdx", "subformat=fixed,block_size=1M"},
		"vdi":                  {"vdi", ""},
		"vdi-static":           {"vdi", "static=on"},
	} {
		args := []string{"convert", "-f", "raw", "-O", c.driver}
		if c.options != "" {
			args = append(args, "-o", c.options)
		}
		qemu(t, work, append(args, "source.raw", "qemu-"+name)...)
	}
	qemu(t, work, "convert", "-c", "-O", "qcow2", "source.raw", "qemu-qcow2-compressed")
	for _, format := range []string{"qcow2", "vmdk", "qed"} {
		qemu(t, work, "create", "-f", format, "-b", "qemu-"+strings.ReplaceAll(format, "qcow2", "qcow2-v3"), "-F", format, "qemu-"+format+"-backed")
	}
	qemu(t, work, "create", "-f", "qcow2", "--object", "secret,id=s,data=test", "-o", "encrypt.format=aes,encrypt.key-secret=s", "qemu-qcow2-encrypted", "4M")
	makeLUKS(t, filepath.Join(work, "qemu-luks"))
	files, err := filepath.Glob(filepath.Join(work, "qemu-*"))
	testkit.Must(t, err)
	for _, f := range files {
		if strings.Contains(f, "-s0") || strings.Contains(f, "-f0") || strings.HasSuffix(f, "-flat-flat") {
			continue // the data of a VMDK in several files
		}
		testkit.Must(t, os.Rename(f, filepath.Join(dir, filepath.Base(f))))
	}
}

// makeLUKS tries again if qemu-img fails to time its key derivation: on a busy or
// virtual machine, the clock that it uses often hasn't moved.
func makeLUKS(t *testing.T, path string) {
	t.Helper()
	for range 50 {
		out, err := exec.CommandContext(t.Context(), "qemu-img", "create", "-q", "-f", "luks",
			"--object", "secret,id=s,data=test", "-o", "key-secret=s,iter-time=10", path, "4M").CombinedOutput()
		if err == nil {
			return
		}
		if !strings.Contains(string(out), "accurate CPU usage") {
			t.Fatalf("%v: %s", err, out)
		}
	}
	t.Fatal("qemu-img can't time itself on this machine")
}

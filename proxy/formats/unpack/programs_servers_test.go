//go:build servers

package unpack

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// runScript returns the output of a script that runs in a folder with the file disk.raw.
func runScript(t *testing.T, disk []byte, script string) []byte {
	dir := t.TempDir()
	testkit.Must(t, os.WriteFile(filepath.Join(dir, "disk.raw"), disk, 0o600))
	testenv.Run(t, nil, "bash", "-euo", "pipefail", "-c", `cd "$0"; echo notes >README; (`+script+") | cat >out", dir)
	file, err := os.ReadFile(filepath.Join(dir, "out"))
	testkit.Must(t, err)
	return file
}

func TestFilesOfRealProgramsAreUnpacked(t *testing.T) {
	// The filters change the calls in machine code.
	disk := slices.Concat(compressible(HeadSize), bytes.Repeat([]byte("\xe8\x10\x00\x00\x00\x00\x00\x94"), 512), make([]byte, 1<<20))
	const halves = "head -c 5000 disk.raw | PACK; tail -c +5001 disk.raw | PACK"
	scripts := []string{
		"pzstd -q -p2 -c disk.raw", "xz --x86 --lzma2 <disk.raw", "xz --delta --lzma2 --check=sha256 <disk.raw",
		"xz -T2 --block-size=100000 <disk.raw", "xz --format=lzma <disk.raw", "gzip <disk.raw | bzip2 | xz",
		"tar -c --format=v7 README disk.raw", "tar -c -b 4096 disk.raw | gzip", "mkdir d; mv disk.raw d; ln -s disk.raw d/new.raw; tar -cJ d",
		"fallocate -d disk.raw; tar -Scz --format=oldgnu disk.raw", "fallocate -d disk.raw; tar -Sc --format=pax disk.raw | zstd",
		"zip -q - - <disk.raw", "zip -q -0 - README disk.raw", "zip -q -Z bzip2 - disk.raw", "zip -q -fz a.zip disk.raw README; cat a.zip",
		"zip -q -0 -fz a.zip disk.raw; cat a.zip", "mkdir d; mv disk.raw d; ln -s disk.raw d/new.raw; zip -qry a.zip d; cat a.zip",
	}
	// Folders and links are no files, and hundreds of them are no reason for a refusal.
	const tree = "mkdir d; (cd d; seq 500 | xargs mkdir; seq -f ../../l%g 500 | xargs ln -s -t 1); "
	scripts = append(scripts, tree+"tar -cz --format=pax d disk.raw", tree+"rm -r d/1; zip -qr -Z bzip2 - d disk.raw",
		tree+"rm -r d/1; python3 -m zipfile -c a.zip d disk.raw; cat a.zip")
	for _, program := range []string{"gzip", "bzip2", "xz", "zstd"} {
		scripts = append(scripts, strings.ReplaceAll(halves, "PACK", program))
	}
	for _, script := range scripts {
		file := runScript(t, disk, script)
		expect(t, "", file, disk, "")
		if _, _, err := extract(t, "", file[:min(len(file)*3/4, HeadSize)], testLimits); err == nil {
			t.Errorf("%s: a cut file is accepted", script)
		}
	}
	for script, refusal := range map[string]string{
		"zstd --long=27 <disk.raw": "memory", "xz --lzma2=dict=96MiB,mf=hc3 <disk.raw": "memory", "xz --arm64 --lzma2 <disk.raw": "filter",
	} {
		file, user := runScript(t, disk, "cat disk.raw | "+strings.TrimSuffix(script, "<disk.raw")), Limits{Window: 2 << 30}
		if _, err := stream(bytes.NewReader(file)); err == nil || !strings.Contains(err.Error(), refusal) {
			t.Errorf("%s on a node: %v", script, err)
		}
		if got, _, err := extract(t, "", file, user); err != nil || !bytes.Equal(got, disk) {
			t.Errorf("%s: %d bytes, %v", script, len(got), err)
		}
		if _, _, err := extract(t, "", file[:len(file)-4], user); err == nil {
			t.Errorf("%s: a cut file is accepted", script)
		}
	}
}

func TestFilesOfRealProgramsAreRefused(t *testing.T) {
	for script, refusal := range map[string]string{
		"truncate -s 2T disk.raw; tar -Scz disk.raw": "size limit", "zip -q -P secret - disk.raw": "encrypted",
		"qemu-img create -q -f vmdk a.vmdk 1M; tar -c README a.vmdk disk.raw": "several disks",
	} {
		_, _, err := extract(t, "", runScript(t, compressible(1000), script), Limits{Window: 1 << 20, DiskSize: 1 << 40})
		if err == nil || !strings.Contains(err.Error(), refusal) {
			t.Errorf("%s: %v", script, err)
		}
	}
}

func TestOVAOfRealProgramsIsUnpacked(t *testing.T) {
	const ova = "qemu-img convert -O vmdk -o subformat=streamOptimized disk.raw a.vmdk; echo '<Envelope/>' >a.ovf; " +
		"sha256sum --tag a.ovf a.vmdk >a.mf; tar -c --format=ustar a.ovf a.mf a.vmdk"
	file := runScript(t, compressible(1<<20), ova)
	expect(t, "a.ova", file, runScript(t, file, "tar -xOf disk.raw a.vmdk"), "")
}

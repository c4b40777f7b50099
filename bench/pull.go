package main

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// runPull measures `glimpse pull` of a cached image to a file, compared with curl.
func runPull(l *workload) error {
	l.describe("glimpse pull downloads a cached image to a file, and ends when the data is on the disk. So it is compared with curl and fsync. " +
		"The CPU time is that of the client.")
	l.explainMisses("In a virtual machine whose host takes back free memory, the first use of a page is slow. In a profile of such a run, new " +
		"pages of the file take 42 % of the CPU time of glimpse pull, which writes larger pieces, and 15 % of curl's. The digests " +
		"of the chunks take 18 %; curl checks nothing.")
	image := l.newImageFile(l.size)
	out := filepath.Join(l.TempDir(), "out")

	one := l.startNode("", "stores.main.cache=on")
	id := l.uploadFile(one, image)
	l.check(download(l.ctx, one.file(id), l.size))
	pull := []string{l.binary, "pull", "-q", "--endpoint", one.url(""), id, out}
	l.check(l.compareVariants("GiB", float64(l.size)/(1<<30),
		l.clientVariant("curl and fsync", "", out, "sh", "-c", `curl -sSf -o "$0" "$1" && sync "$0"`, out, one.file(id)),
		l.clientVariant("curl without fsync", "", out, "curl", "-sSf", "-o", out, one.file(id)),
		l.clientVariant("glimpse pull", "wall 1.1", out, pull...),
		l.clientVariant("glimpse pull --verify-hash", "", out, append(pull, "--verify-hash")...)))
	l.run("cmp", image, out)
	return nil
}

// clientVariant measures a command that writes the file out. The file does not exist before.
func (l *workload) clientVariant(name, goal, out string, command ...string) variant {
	return variant{name: name, goal: goal, command: command, before: func() error {
		if err := os.Remove(out); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil
	}}
}

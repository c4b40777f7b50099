package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
)

// changedFiles returns the files in dir that differ from a commit. Those with uncommitted changes come first, then those of
// the latest commit, and so on.
func changedFiles(ctx context.Context, dir, since string) ([]string, error) {
	var lists [4][]string
	for i, args := range [][]string{
		{"ls-files", "-z", "--others", "--exclude-standard"},
		{"diff", "-z", "--name-only", "HEAD", "--"},
		{"log", "-z", "--name-only", "--format=", "--topo-order", since + "..HEAD", "--"},
		{"diff", "-z", "--name-only", since, "--"},
	} {
		cmd := exec.CommandContext(ctx, "git", args...)
		cmd.Dir, cmd.Stderr = dir, os.Stderr
		out, err := cmd.Output()
		if err != nil {
			return nil, fmt.Errorf("git %s: %w. A shallow clone needs git fetch --unshallow", strings.Join(args, " "), err)
		}
		lists[i] = strings.FieldsFunc(string(out), func(r rune) bool { return r == 0 })
	}
	untracked, uncommitted, committed, different := lists[0], lists[1], lists[2], lists[3]
	files := untracked
	for _, file := range slices.Concat(uncommitted, committed, different) {
		if slices.Contains(different, file) && !slices.Contains(files, file) {
			files = append(files, file)
		}
	}
	return files, nil
}

// inOrderOf returns the mutations of these files.
func inOrderOf(files []string, all []mutation) (some []mutation) {
	for _, file := range files {
		for _, m := range all {
			if m.file == file {
				some = append(some, m)
			}
		}
	}
	return some
}

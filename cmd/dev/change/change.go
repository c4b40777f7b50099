// Package change asks git how a work tree differs from a commit.
package change

import (
	"bytes"
	"context"
	"fmt"
	"os/exec"
	"slices"
	"strings"
)

// Base returns the commit on which the current work builds: the last one that the upstream branch or main has, too. If the work
// tree equals that commit, the last commit is the change.
func Base(ctx context.Context, dir string) (string, error) {
	base := "HEAD"
	for _, branch := range []string{"@{upstream}", "main"} {
		if out, err := git(ctx, dir, "merge-base", "HEAD", branch); err == nil {
			base = strings.TrimSpace(out)
			break
		}
	}
	files, err := Files(ctx, dir, base)
	if len(files) == 0 {
		return "HEAD~", err
	}
	return base, nil
}

// Files returns the files in dir that differ from a commit, also the removed ones. Those with uncommitted changes come first, then
// those of the latest commit, and so on.
func Files(ctx context.Context, dir, since string) ([]string, error) {
	var lists [4][]string
	for i, args := range [][]string{
		{"ls-files", "-z", "--others", "--exclude-standard"},
		{"diff", "-z", "--name-only", "--no-renames", "HEAD", "--"},
		{"log", "-z", "--name-only", "--no-renames", "--format=", "--topo-order", since + "..HEAD", "--"},
		{"diff", "-z", "--name-only", "--no-renames", since, "--"},
	} {
		out, err := git(ctx, dir, args...)
		if err != nil {
			return nil, fmt.Errorf("%w. A shallow clone needs git fetch --unshallow", err)
		}
		lists[i] = strings.FieldsFunc(out, func(r rune) bool { return r == 0 })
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

// FormerText returns the text that the changed and removed files had in a commit, one file after the other. The pattern selects
// the files, such as *.go.
func FormerText(ctx context.Context, dir, since, pattern string) (string, error) {
	names, err := git(ctx, dir, "diff", "-z", "--name-only", "--no-renames", "--diff-filter=MD", since, "--", pattern)
	if err != nil || names == "" {
		return "", err
	}
	args := []string{"show"}
	for name := range strings.SplitSeq(strings.TrimSuffix(names, "\x00"), "\x00") {
		args = append(args, since+":"+name)
	}
	return git(ctx, dir, args...)
}

func git(ctx context.Context, dir string, args ...string) (string, error) {
	var message bytes.Buffer
	cmd := exec.CommandContext(ctx, "git", args...)
	cmd.Dir, cmd.Stderr = dir, &message
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("git %s: %w: %s", args[0], err, bytes.TrimSpace(message.Bytes()))
	}
	return string(out), nil
}

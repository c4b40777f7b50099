package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
)

// git returns the output of a git command in a folder.
func git(ctx context.Context, dir string, args ...string) (string, error) {
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, "git", args...)
	cmd.Dir, cmd.Stderr = dir, &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("git %s: %w: %s", strings.Join(args, " "), err, bytes.TrimSpace(stderr.Bytes()))
	}
	return string(out), nil
}

// revision is a commit, with the number of the release that it leads to.
type revision struct{ Commit, Release string }

func readHead(ctx context.Context, dir string) (revision, error) {
	commit, err := git(ctx, dir, "rev-parse", "HEAD")
	if err != nil {
		return revision{}, err
	}
	commit = strings.TrimSpace(commit)
	release, err := git(ctx, dir, "show", commit+":cmd/glimpse/version.txt")
	return revision{commit, strings.TrimSpace(release)}, err
}

// checkCommitted fails if the working tree differs from HEAD. A new file counts, because a forgotten "git add" is no repair.
func checkCommitted(ctx context.Context, dir string) error {
	changes, err := git(ctx, dir, "status", "--porcelain", "--untracked-files=normal")
	if err == nil && changes != "" {
		return fmt.Errorf("the steps check only commits. Commit or remove these changes:\n%s", strings.TrimRight(changes, "\n"))
	}
	return err
}

// clone puts a commit and its history into an empty folder.
func clone(ctx context.Context, source, commit, dir string) error {
	if err := os.Chmod(dir, 0o755); err != nil { // some tests act as other users
		return err
	}
	if _, err := git(ctx, source, "clone", "--quiet", "--shared", "--no-checkout", ".", dir); err != nil {
		return err
	}
	_, err := git(ctx, dir, "checkout", "--quiet", "--detach", commit)
	return err
}

// readChanges returns a patch with all changes in a clone.
func readChanges(ctx context.Context, dir string) (string, error) {
	if _, err := git(ctx, dir, "add", "--all"); err != nil {
		return "", err
	}
	return git(ctx, dir, "diff-index", "--cached", "--patch", "--binary", "HEAD")
}

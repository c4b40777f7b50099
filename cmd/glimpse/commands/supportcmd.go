package commands

import (
	"archive/tar"
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path"
	"slices"
	"time"

	"glimpse/cmd/glimpse/ops/opsapi"
	"glimpse/registry/base/secret"
)

type supportCmd struct {
	opsFlags
	File string `arg:"" optional:"" help:"File for the archive, or - for standard output (default: glimpse-support-TIME.tar.gz)."`
}

func (c supportCmd) Run(ctx context.Context, out io.Writer) error {
	folder := "glimpse-support-" + time.Now().Format("20060102-150405")
	var archive bytes.Buffer
	err := c.withNode(ctx, func(ctx context.Context, n *opsapi.Client) error {
		zip := gzip.NewWriter(&archive)
		files := tar.NewWriter(zip)
		return errors.Join(c.addReports(ctx, n, files, folder), files.Close(), zip.Close())
	})
	if err != nil {
		return err
	}
	if c.File == "-" {
		_, err = out.Write(archive.Bytes())
		return err
	}
	file := cmp.Or(c.File, folder+".tar.gz")
	if err := os.WriteFile(file, archive.Bytes(), 0o600); err != nil {
		return err
	}
	_, err = fmt.Fprintf(out, "wrote %s; it contains no secrets, but names of images, projects and hosts\n", file)
	return err
}

// addReports adds the reports of all nodes that the node n knows.
func (c supportCmd) addReports(ctx context.Context, n *opsapi.Client, files *tar.Writer, folder string) error {
	nodes := []opsapi.MemberStatus{{Name: "node"}}
	if s, err := n.Status(ctx); err == nil { // otherwise the node has no cluster, or does not answer
		nodes = s.Nodes
	}
	used := map[string]bool{}
	for _, m := range nodes {
		if used[m.Name] { // two nodes with one name would overwrite each other's files
			m.Name += "-" + m.ID
		}
		used[m.Name] = true
		report, err := n.SupportReport(ctx, m.ID)
		switch {
		case err != nil && m.ID == "" && c.At == "":
			report, err = c.describeStoppedNode(ctx, err)
			if err != nil {
				return err
			}
		case err != nil:
			report = map[string]string{"error.txt": err.Error()}
		}
		for _, name := range slices.Sorted(maps.Keys(report)) {
			// Other nodes have chosen the names, so the archive must not write outside of its folder.
			file := path.Join(folder, path.Clean("/"+m.Name), path.Clean("/"+name))
			if err := files.WriteHeader(&tar.Header{Name: file, Size: int64(len(report[name])), Mode: 0o600, ModTime: time.Now()}); err != nil {
				return err
			}
			if _, err := io.WriteString(files, report[name]); err != nil {
				return err
			}
		}
	}
	return nil
}

// describeStoppedNode returns a report about the node of this machine, which does not answer.
func (c supportCmd) describeStoppedNode(ctx context.Context, reason error) (map[string]string, error) {
	conf, err := c.load()
	if err != nil {
		return nil, err
	}
	journal, err := exec.CommandContext(ctx, "journalctl", "--unit=glimpse", "--lines=5000", "--no-pager").CombinedOutput()
	if err != nil {
		journal = fmt.Appendln(journal, err)
	}
	return map[string]string{
		"config.txt": conf.Describe(), "error.txt": reason.Error(), "log.txt": secret.Redact(string(journal)), "version.txt": "glimpse " + version,
	}, nil
}

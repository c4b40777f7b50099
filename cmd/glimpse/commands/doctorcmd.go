package commands

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"

	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/glimpse/config/datadir"
	"glimpse/cmd/glimpse/node"
	"glimpse/cmd/glimpse/ops/diagnosis"
	"glimpse/cmd/glimpse/ops/doctor"
	"glimpse/cmd/glimpse/ops/opsapi"
	"glimpse/registry/base/usertext"
)

const defaultNovaConfig = "/etc/nova/nova.conf"

type doctorCmd struct {
	opsFlags
	jsonFlag
	NovaConfig string `placeholder:"FILE" help:"Act as Nova with this file (default where no node has run: /etc/nova/nova.conf)."`
}

// doctorOutput is the JSON of glimpse doctor.
type doctorOutput struct {
	OK bool `json:"ok"`
	doctor.Report
}

func (c doctorCmd) Run(ctx context.Context, out io.Writer) error {
	novaConfig, withNode := c.selectParts()
	var report, ofNova doctor.Report
	var asNova sync.WaitGroup
	if novaConfig != "" {
		forgetUserLogin()
		asNova.Go(func() { ofNova = doctor.ExamineHypervisor(ctx, novaConfig) })
	}
	var err error
	if withNode {
		report, err = c.examineNode(ctx, asNova.Wait)
	}
	if asNova.Wait(); err != nil {
		return err
	}
	report.Merge(ofNova)
	if c.JSON {
		err = printJSON(out, doctorOutput{len(report.Findings) == 0, report})
	} else {
		err = printReport(out, report)
	}
	if err == nil && len(report.Findings) > 0 {
		err = errors.New("the installation has " + report.Summary())
	}
	return err
}

// selectParts decides whether this machine is a hypervisor, a node, or both. The packages install a configuration on all of them.
func (c doctorCmd) selectParts() (novaConfig string, withNode bool) {
	if c.Config != "" || c.At != "" || len(c.Set) > 0 {
		return c.NovaConfig, true
	}
	if c.NovaConfig != "" || !exists(defaultNovaConfig) {
		return c.NovaConfig, c.NovaConfig == ""
	}
	conf, err := c.load()
	switch {
	case err == nil && !exists(datadir.LockFile(conf.DataDir)):
		return defaultNovaConfig, false
	case err == nil && conf.Node.Role == "client":
		return defaultNovaConfig, true
	}
	return "", true
}

// forgetUserLogin removes the variables of an openrc file. Nova does not have them, and OS_CACERT would hide that it lacks a CA.
func forgetUserLogin() {
	for _, kv := range os.Environ() {
		if name, _, _ := strings.Cut(kv, "="); strings.HasPrefix(name, "OS_") {
			_ = os.Unsetenv(name) // fails only for an invalid name
		}
	}
}

// examineNode asks the running node, or else runs the checks itself. For that, it gives up the rights of root after awaitOthers.
func (c doctorCmd) examineNode(ctx context.Context, awaitOthers func()) (r doctor.Report, err error) {
	var conf config.Config
	if c.At == "" {
		if conf, err = c.load(); err != nil {
			r.Find(doctor.StartFails, "", fmt.Sprintf("the configuration can't be used (%v)", err), "correct it, and run glimpse doctor again")
			return r, nil
		}
	}
	client, err := c.newClient()
	if err != nil {
		return r, err
	}
	defer client.Close()
	switch _, err = c.askForSettings(ctx, client, conf); {
	case err == nil:
		if r, err = client.Examine(ctx); err != nil {
			r.Find(doctor.Incomplete, "", fmt.Sprintf("the node has not finished its tests (%v)", err), "read its log, and try another node")
		}
		return r, nil
	case c.At != "", errors.As(err, new(opsapi.Refusal)):
		return r, err
	default:
		r.Find(doctor.NodeStopped, "", fmt.Sprintf("the node of %s does not answer at %s (%v)",
			cmp.Or(conf.File, "the built-in settings"), conf.Listen.Ops, cmp.Or(errors.Unwrap(err), err)),
			"start the node, or name its configuration with --config")
		r.Merge(doctor.Report{Findings: diagnosis.CrashProblems(datadir.CrashesOfStoppedNode(conf.DataDir))})
	}
	awaitOthers()
	if err := dropRoot(conf); err != nil {
		return r, err
	}
	return r, finishAsNodeUser(conf, func() error { r.Merge(node.ExamineAlone(ctx, conf)); return nil })
}

// askForSettings returns an error if another node than that of the configuration answers.
func (f opsFlags) askForSettings(ctx context.Context, client *opsapi.Client, conf config.Config) (opsapi.Settings, error) {
	s, err := client.Settings(ctx)
	if err == nil && f.At == "" && !s.BelongTo(conf) {
		err = errors.New("another node answers there")
	}
	return s, err
}

// printReport prints the findings last, where the reader looks first.
func printReport(out io.Writer, r doctor.Report) error {
	var b strings.Builder
	line := func(label, text string, nodes []string) {
		const maxNames = 8
		if len(nodes) > maxNames && label != "FINDING" {
			nodes = []string{fmt.Sprintf("%d nodes", len(nodes))}
		}
		if len(nodes) > 0 {
			text = "[" + strings.Join(nodes, ", ") + "] " + text
		}
		fmt.Fprintf(&b, "%-11s %s\n", label+":", usertext.Line(text))
	}
	for _, part := range []struct {
		label   string
		remarks []doctor.Remark
	}{{"tested", r.Tested}, {"not tested", r.NotTested}, {"note", r.Notes}} {
		for _, m := range part.remarks {
			line(part.label, m.Text, m.Nodes)
		}
	}
	for _, p := range r.Findings {
		line("FINDING", p.Text(), p.Nodes)
	}
	_, err := fmt.Fprintln(out, b.String()+r.Summary())
	return err
}

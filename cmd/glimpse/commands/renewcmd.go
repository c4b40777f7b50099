package commands

import (
	"bufio"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/term"

	"glimpse/cluster/ca"
	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/cmd/glimpse/ops/opsapi"
	"glimpse/registry/base/usertext"
)

type clusterRenewCmd struct {
	opsFlags
	Nodes []string `arg:"" optional:"" name:"node" help:"Names or ids of the nodes. Without any, the command lists all nodes and asks."`
	Dir   string   `default:"." help:"Folder with ca.pem and ca-key.pem."`
	Yes   bool     `help:"Renew all listed nodes without a question."`
}

// renewal is the state of one node.
type renewal struct {
	name, id string
	proved   ca.ProvedNode
	obstacle string // "": none so far
}

func (c clusterRenewCmd) Run(ctx context.Context, in *os.File, out io.Writer) error {
	cert, certErr := os.ReadFile(filepath.Join(c.Dir, "ca.pem"))
	key, keyErr := os.ReadFile(filepath.Join(c.Dir, "ca-key.pem"))
	if err := cmp.Or(certErr, keyErr); err != nil {
		return fmt.Errorf("%w; --dir names the folder with the files of glimpse cluster init", err)
	}
	authority, err := ca.LoadAuthority(ca.KeyPair{Cert: cert, Key: key})
	if err != nil {
		return err
	}
	return c.withNode(ctx, func(ctx context.Context, n *opsapi.Client) error {
		all, err := findRenewals(ctx, n, authority)
		if err == nil {
			all, err = c.confirm(all, in, out)
		}
		if err != nil {
			return err
		}
		return renew(ctx, n, authority, all, out)
	})
}

// findRenewals takes the name and the id of a node from its proof.
func findRenewals(ctx context.Context, n *opsapi.Client, authority *ca.Authority) (all []renewal, err error) {
	challenge := rand.Text()
	proofs, err := n.Proofs(ctx, challenge)
	if errors.Is(err, opsapi.ErrUnknownCommand) {
		return nil, errors.New("the node has no cluster.tls: use glimpse cluster cert renew on each node")
	}
	for _, p := range proofs {
		r := renewal{name: p.Name, id: p.ID, obstacle: p.Error}
		if r.obstacle == "" {
			if proved, err := authority.Check(p.Proof, challenge, time.Now()); err != nil {
				r.obstacle = err.Error()
			} else {
				r = renewal{name: proved.Name, id: proved.ID, proved: proved}
			}
		}
		all = append(all, r)
	}
	return all, err
}

// confirm returns the nodes that the operator wants. Nodes keep their access only through this choice, because nothing is revoked.
func (c clusterRenewCmd) confirm(all []renewal, in *os.File, out io.Writer) ([]renewal, error) {
	if len(c.Nodes) > 0 {
		return chooseRenewals(all, c.Nodes)
	}
	t := newTable(out, "Node", "Id", "Certificate")
	for _, r := range all {
		state := cmp.Or(r.obstacle, "expires on "+r.proved.Expires.Local().Format(time.DateOnly))
		t.AppendRow([]any{usertext.Line(r.name), usertext.Line(r.id), usertext.Line(state)})
	}
	t.Render()
	switch {
	//mutate:true TestRenewReachesOnlyConfirmedNodes
	case c.Yes:
		return all, nil
	case term.IsTerminal(int(in.Fd())):
		fmt.Fprint(out, "Renew these nodes, if all of them are yours? [y/N] ")
		answer, _ := bufio.NewReader(in).ReadString('\n') // the end of the input means no
		if answer = strings.ToLower(strings.TrimSpace(answer)); answer == "y" || answer == "yes" {
			return all, nil
		}
	}
	return nil, imageapi.Errorf(imageapi.Usage, "nothing was renewed: name the nodes, or confirm all of them with --yes")
}

func chooseRenewals(all []renewal, names []string) (chosen []renewal, err error) {
	for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
		matches := slices.DeleteFunc(slices.Clone(all), func(r renewal) bool { return r.name != name && r.id != name })
		switch len(matches) {
		case 0:
			chosen = append(chosen, renewal{name: name, obstacle: "the cluster has no such node"})
		case 1:
			chosen = append(chosen, matches[0])
		default:
			return nil, imageapi.Errorf(imageapi.Usage, "several nodes have the name %q: use the id", name)
		}
	}
	return chosen, nil
}

func renew(ctx context.Context, n *opsapi.Client, authority *ca.Authority, all []renewal, out io.Writer) error {
	certs, ends := map[string][]byte{}, map[string]time.Time{}
	for _, r := range all {
		if r.obstacle != "" {
			continue
		}
		var err error
		if certs[r.id], ends[r.id], err = authority.Renew(r.proved, time.Now(), certLife); err != nil {
			return err
		}
	}
	errs, err := n.InstallCertificates(ctx, certs)
	if err != nil {
		return err
	}
	var missed []string
	for _, r := range all {
		if obstacle := cmp.Or(r.obstacle, errs[r.id]); obstacle != "" {
			missed = append(missed, r.name)
			fmt.Fprintln(out, usertext.Line(r.name+": not renewed, because "+obstacle))
		} else {
			fmt.Fprintln(out, usertext.Line(r.name+": renewed until "+ends[r.id].Local().Format(time.DateOnly)))
		}
	}
	if len(missed) > 0 {
		return fmt.Errorf("not renewed: %s. Repeat the command later, or run glimpse cluster cert renew on these nodes",
			usertext.Line(strings.Join(missed, ", ")))
	}
	return nil
}

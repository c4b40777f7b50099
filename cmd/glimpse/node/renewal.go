package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"time"

	"glimpse/cluster"
	"glimpse/cluster/ca"
	"glimpse/cmd/glimpse/config/datadir"
	"glimpse/cmd/glimpse/ops/activity"
	"glimpse/cmd/glimpse/ops/opsapi"
	"glimpse/registry/base/ask"
)

const (
	proofTopic, renewalTopic = "prove id", "renew certificate"
	renewalTime              = 15 * time.Second
)

// openRenewal answers glimpse cluster renew. Any node may ask, because only the CA can make a certificate that the node accepts.
func (n *Node) openRenewal(context.Context) error {
	if n.cluster == nil || n.cluster.identity == nil {
		return nil
	}
	identity := n.cluster.identity
	n.addQuestion(proofTopic, func(_ context.Context, challenge string) (ca.Proof, error) {
		return identity.Prove(challenge, cmp.Or(n.config.NodeName(), n.id))
	})
	n.addQuestion(renewalTopic, func(ctx context.Context, cert []byte) (struct{}, error) {
		err := identity.Install(cert, replaceCertificate)
		if err == nil {
			n.log.InfoContext(ctx, "the certificate of this node was renewed", "section", "cluster.tls")
		}
		return struct{}{}, err
	})
	n.opsRoutes = append(n.opsRoutes, func(mux *http.ServeMux) {
		handleCommand(mux, opsapi.ProofsPath, n.collectProofs)
		handleCommand(mux, opsapi.RenewalsPath, n.sendRenewals)
	})
	return nil
}

// replaceCertificate keeps links and the mode, because the file may also contain the key.
func replaceCertificate(file string, text []byte) error {
	target, err := filepath.EvalSymlinks(file)
	if err != nil {
		return err
	}
	info, err := os.Stat(target)
	if err == nil {
		err = datadir.WriteNodeFile(target, text, info.Mode().Perm())
	}
	if err != nil {
		return fmt.Errorf("it can't replace its file (%w)", err)
	}
	return nil
}

func (n *Node) collectProofs(ctx context.Context, challenge string) (any, error) {
	all, _ := ask.All(n.expectedNodes(), ask.AtOnce, func(m activity.Node) (opsapi.NodeProof, error) {
		p := opsapi.NodeProof{ID: m.ID, Name: m.Name, Error: "it does not run"}
		if !m.IsMissed {
			p.Proof, p.Error = n.askForRenewal[ca.Proof](ctx, m.ID, proofTopic, challenge)
		}
		return p, nil
	})
	return all, nil
}

func (n *Node) sendRenewals(ctx context.Context, certs map[string][]byte) (any, error) {
	ids, errs := slices.Collect(maps.Keys(certs)), map[string]string{}
	reasons, _ := ask.All(ids, ask.AtOnce, func(id string) (string, error) {
		_, reason := n.askForRenewal[struct{}](ctx, id, renewalTopic, certs[id])
		return reason, nil
	})
	for i, id := range ids {
		errs[id] = reasons[i]
	}
	return errs, nil
}

// askForRenewal returns the answer, or the reason why it is missing.
func (n *Node) askForRenewal[A any](ctx context.Context, id, topic string, question any) (answer A, reason string) {
	ctx, cancel := context.WithTimeout(ctx, renewalTime)
	defer cancel()
	answer, err := ask.Node[A](ctx, n.about(topic), id, question)
	switch {
	case err == nil:
		return answer, ""
	case errors.Is(err, cluster.ErrUnreachable), ctx.Err() != nil:
		return answer, "it does not answer"
	}
	return answer, err.Error()
}

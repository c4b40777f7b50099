package node

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"time"

	"glimpse/cluster"
	"glimpse/cluster/ca"
	"glimpse/cmd/glimpse/internal/datadir"
	"glimpse/cmd/glimpse/internal/opsapi"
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
	addQuestion(n, proofTopic, func(_ context.Context, challenge string) (ca.Proof, error) {
		return identity.Prove(challenge, cmp.Or(n.config.NodeName(), n.id))
	})
	addQuestion(n, renewalTopic, func(ctx context.Context, cert []byte) (struct{}, error) {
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
	nodes := n.expectedNodes()
	all := make([]opsapi.NodeProof, len(nodes))
	var asking sync.WaitGroup
	for i, m := range nodes {
		all[i] = opsapi.NodeProof{ID: m.ID, Name: m.Name, Error: "it does not run"}
		if !m.IsMissed {
			asking.Go(func() { all[i].Error = n.askForRenewal(ctx, m.ID, proofTopic, challenge, &all[i].Proof) })
		}
	}
	asking.Wait()
	return all, nil
}

func (n *Node) sendRenewals(ctx context.Context, certs map[string][]byte) (any, error) {
	var mu sync.Mutex
	var asking sync.WaitGroup
	errs := map[string]string{}
	for id, cert := range certs {
		asking.Go(func() {
			text := n.askForRenewal(ctx, id, renewalTopic, cert, &struct{}{})
			mu.Lock()
			defer mu.Unlock()
			errs[id] = text
		})
	}
	asking.Wait()
	return errs, nil
}

// askForRenewal returns the reason for a missing answer, or "".
func (n *Node) askForRenewal(ctx context.Context, id, topic string, question, answer any) string {
	ctx, cancel := context.WithTimeout(ctx, renewalTime)
	defer cancel()
	text, err := json.Marshal(question)
	if err == nil {
		text, err = n.askNode(ctx, id, topic, text)
	}
	if err == nil {
		err = json.Unmarshal(text, answer)
	}
	switch {
	case err == nil:
		return ""
	case errors.Is(err, cluster.ErrUnsupported):
		return "it runs an earlier version"
	case errors.Is(err, cluster.ErrUnreachable), ctx.Err() != nil:
		return "it does not answer"
	}
	return err.Error()
}

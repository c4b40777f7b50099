package opsapi

import (
	"context"
	"net/http"

	"glimpse/cluster/ca"
)

// Paths of the two steps of glimpse cluster renew.
const (
	ProofsPath   = "/certificates/proofs"
	RenewalsPath = "/certificates/renewals"
)

// NodeProof is the answer of one node. The node only claims its Name and ID. The CA can check the Proof.
type NodeProof struct {
	ID    string   `json:"id"`
	Name  string   `json:"name"`
	Proof ca.Proof `json:"proof,omitzero"`
	Error string   `json:"error,omitempty"`
}

// Proofs asks all nodes to prove their ids.
func (c *Client) Proofs(ctx context.Context, challenge string) (all []NodeProof, err error) {
	err = c.call(ctx, http.MethodPost, ProofsPath, challenge, &all)
	return all, err
}

// InstallCertificates sends certificates to the nodes with these ids. The result has an entry for each id: its error, or "".
func (c *Client) InstallCertificates(ctx context.Context, byID map[string][]byte) (errs map[string]string, err error) {
	err = c.call(ctx, http.MethodPost, RenewalsPath, byID, &errs)
	return errs, err
}

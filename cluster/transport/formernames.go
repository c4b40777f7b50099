package transport

import (
	"context"

	"glimpse/cluster/placement"
)

// This file keeps the names of 0.5.0 working. New code uses Server.Handle and Client.Ask.

// handleFields registers the handlers that ServerConfig has as fields.
func (s *Server) handleFields() {
	c := &s.cfg
	s.Handle(CallReport, c.Report)
	s.Handle(CallUpstream, c.Upstream)
	s.Handle(CallDiagnosis, c.Diagnosis)
	s.Handle(CallDirect, c.Direct)
	if c.Roster != nil {
		s.Handle(CallRoster, func(_ context.Context, question []byte) ([]byte, error) { return c.Roster(question) })
	}
	if c.SupportReport != nil {
		s.Handle(CallSupport, func(ctx context.Context, _ []byte) ([]byte, error) { return c.SupportReport(ctx) })
	}
	if c.FormerStats != nil {
		s.Handle(CallFormerStats, func(context.Context, []byte) ([]byte, error) { return c.FormerStats() })
	}
}

// Report is Ask with CallReport.
func (p *Client) Report(ctx context.Context, n placement.Node, question []byte) ([]byte, error) {
	return p.Ask(ctx, n, CallReport, question)
}

// AskDirect is Ask with CallDirect.
func (p *Client) AskDirect(ctx context.Context, n placement.Node, question []byte) ([]byte, error) {
	return p.Ask(ctx, n, CallDirect, question)
}

// AskDiagnosis is Ask with CallDiagnosis.
func (p *Client) AskDiagnosis(ctx context.Context, n placement.Node, question []byte) ([]byte, error) {
	return p.Ask(ctx, n, CallDiagnosis, question)
}

// AskRoster is Ask with CallRoster.
func (p *Client) AskRoster(ctx context.Context, n placement.Node, question []byte) ([]byte, error) {
	return p.Ask(ctx, n, CallRoster, question)
}

// AskUpstream is Ask with CallUpstream.
func (p *Client) AskUpstream(ctx context.Context, n placement.Node, question []byte) ([]byte, error) {
	return p.Ask(ctx, n, CallUpstream, question)
}

// SupportReport is Ask with CallSupport.
func (p *Client) SupportReport(ctx context.Context, n placement.Node) ([]byte, error) {
	return p.Ask(ctx, n, CallSupport, nil)
}

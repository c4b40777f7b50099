package transport

import (
	"context"
	"errors"
	"net"
	"net/http"

	"glimpse/cluster/placement"
)

// PathStoreWork turns the connection into one for work on an image store.
const PathStoreWork = "/glimpse/peer/v1/store-work"

// maxStoreWork limits the connections for work on stores.
const maxStoreWork = 256

// StoreWork lets other nodes use the image stores of this node, and the commands of this node those of other nodes.
type StoreWork interface {
	// Serve returns when the work on c has ended.
	Serve(ctx context.Context, from string, c net.Conn)
	// DialWorker is Client.OpenStoreWork for the node with this id.
	DialWorker(ctx context.Context, node string) (net.Conn, error)
}

// OpenStoreWork returns a connection that the node n passes to StoreWork.Serve. A command has the certificate of its node,
// but no links to edge nodes. So it names its own node as n, and the worker as relayTo.
func (p *Client) OpenStoreWork(ctx context.Context, n placement.Node, relayTo string) (net.Conn, error) {
	return p.OpenConn(ctx, n, PathStoreWork, Message{RelayTo: relayTo})
}

func (s *Server) handleStoreWork(w http.ResponseWriter, r *http.Request, m Message) {
	if m.RelayTo == "" {
		s.hijackConn(w, func(c net.Conn) { s.cfg.StoreWork.Serve(s.base, m.From, c) })
		return
	}
	// The worker takes the connection for one of this node.
	//mutate:false TestStoreWorkIsRelayedOnlyForOwnCommands
	if m.From != s.cfg.Node {
		s.rejectRequest(w, r, http.StatusForbidden, errors.New("this node relays work on stores only for its own commands"))
		return
	}
	to, err := s.cfg.StoreWork.DialWorker(r.Context(), m.RelayTo)
	if err != nil {
		s.extendWriteDeadline(w)
		http.Error(w, err.Error(), http.StatusBadGateway)
		return
	}
	defer to.Close()
	s.hijackConn(w, func(c net.Conn) { splice(c, to) })
}

// awaitStoreWork waits until all work on stores has ended, or until ctx ends. net/http does not wait for such connections.
func (s *Server) awaitStoreWork(ctx context.Context) {
	work := s.callSlots[callStoreWork]
	for range cap(work) {
		select {
		case work <- struct{}{}:
			defer work.release()
		case <-ctx.Done():
			return
		}
	}
}

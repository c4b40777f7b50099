package transport

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"sync"
	"time"
)

func (s *Server) handleMembers(w http.ResponseWriter, r *http.Request, m Message) {
	b, err := s.cfg.EdgeRelay.ExchangeMembers(m.From, m.MemberList)
	if err != nil {
		s.rejectRequest(w, r, http.StatusBadRequest, err)
		return
	}
	s.extendWriteDeadline(w)
	w.Header().Set("Content-Type", "application/json")
	_, _ = w.Write(b) // the client may have disconnected
}

// handleLink turns the connection into a link to an edge node.
func (s *Server) handleLink(w http.ResponseWriter, _ *http.Request, m Message) {
	s.hijackConn(w, func(c net.Conn) { s.cfg.EdgeRelay.ServeLink(m.From, c) })
}

// handleRelay turns the connection into one to an edge node that has a link to this node.
func (s *Server) handleRelay(w http.ResponseWriter, r *http.Request, m Message) {
	to, err := s.cfg.EdgeRelay.DialNode(m.RelayTo)
	if err != nil {
		s.rejectRequest(w, r, http.StatusNotFound, errors.New("this node has no link to the requested node"))
		return
	}
	s.hijackConn(w, func(c net.Conn) { splice(c, to) })
	to.Close()
}

// hijackConn passes the connection of a request to fn. The connection is closed when fn
// returns, or by Shutdown.
func (s *Server) hijackConn(w http.ResponseWriter, fn func(net.Conn)) {
	s.hijackedConns.Add(1)
	defer s.hijackedConns.Done()
	rc := http.NewResponseController(w)
	c, rw, err := rc.Hijack()
	if err != nil {
		http.Error(w, "the connection can't be taken over", http.StatusInternalServerError)
		return
	}
	defer c.Close()
	defer context.AfterFunc(s.base, func() { c.Close() })()
	_ = c.SetDeadline(time.Now().Add(requestTimeout))
	_, err = rw.WriteString("HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: glimpse\r\n\r\n")
	if err = errors.Join(err, rw.Flush(), c.SetDeadline(time.Time{})); err != nil {
		return
	}
	fn(&bufferedConn{c, rw.Reader})
}

// splice copies data between two connections in both directions until one of them ends.
func splice(a, b net.Conn) {
	var both sync.WaitGroup
	for _, c := range [][2]net.Conn{{a, b}, {b, a}} {
		both.Go(func() {
			_, _ = io.Copy(c[0], c[1])
			a.Close()
			b.Close()
		})
	}
	both.Wait()
}

// connListener is a listener for connections that arrive over links.
type connListener struct {
	conns chan net.Conn
	done  chan struct{}
	once  sync.Once
}

func newConnListener() *connListener {
	return &connListener{conns: make(chan net.Conn), done: make(chan struct{})}
}

func (i *connListener) Accept() (net.Conn, error) {
	select {
	case c := <-i.conns:
		return c, nil
	case <-i.done:
		return nil, net.ErrClosed
	}
}

func (i *connListener) Close() error {
	i.once.Do(func() { close(i.done) })
	return nil
}

// Addr returns a placeholder, because links have no address.
func (i *connListener) Addr() net.Addr { return &net.UnixAddr{Name: "link", Net: "link"} }

// ServeConn answers requests on a connection that this node opened itself.
func (s *Server) ServeConn(c net.Conn) {
	select {
	case s.inbox.conns <- c:
	case <-s.inbox.done:
		c.Close()
	}
}

func (s *Server) serveAcceptedConns() {
	//mutate:false TestRequestsThroughLinkNeedCertificate
	if s.cfg.Identity != nil {
		_ = s.http.ServeTLS(s.inbox, "", "") // Serve returns when the server stops
		return
	}
	_ = s.http.Serve(s.inbox)
}

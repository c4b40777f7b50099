package transport

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"log/slog"
	"net/http"
	"time"

	"glimpse/cachestore/chunk"
	"glimpse/cluster"
	"glimpse/cluster/ca"
)

// readMessage reads a message of up to limit bytes, and checks the sender and the addressee. If it
// returns false, the request is already answered.
func (s *Server) readMessage(w http.ResponseWriter, r *http.Request, limit int64) (Message, bool) {
	s.extendWriteDeadline(w)
	if r.Method != http.MethodPost {
		s.rejectRequest(w, r, http.StatusMethodNotAllowed, errors.New("use the method POST"))
		return Message{}, false
	}
	rc := http.NewResponseController(w)
	_ = rc.SetReadDeadline(time.Now().Add(requestTimeout))
	b, err := io.ReadAll(http.MaxBytesReader(w, r.Body, limit))
	_ = rc.SetReadDeadline(time.Time{})
	if err != nil {
		status := http.StatusBadRequest
		if tooMuch := (*http.MaxBytesError)(nil); errors.As(err, &tooMuch) {
			status = http.StatusRequestEntityTooLarge
		}
		s.rejectRequest(w, r, status, err)
		return Message{}, false
	}
	m, err := DecodeMessage(b)
	if err != nil {
		s.rejectRequest(w, r, http.StatusBadRequest, err)
		return m, false
	}
	if r.TLS != nil {
		//mutate:replace TestForeignNodesAreRefused/in_the_name_of_another || id != m.From =>
		if id, err := ca.PeerNodeID(r.TLS); err != nil || id != m.From {
			s.rejectRequest(w, r, http.StatusForbidden, fmt.Errorf("a message in the name of node %.64q from node %q", m.From, id))
			return m, false
		}
	}
	//mutate:false TestTrialAndOtherNodesRefuseEachOther
	if self := addressee(s.cfg.Node, r.URL.Path, s.cfg.Trial); m.To != self {
		s.rejectRequest(w, r, http.StatusMisdirectedRequest, fmt.Errorf("a message for node %.64q, but this is node %s", m.To, self))
		return m, false
	}
	return m, true
}

// extendWriteDeadline gives the client more time to read.
func (s *Server) extendWriteDeadline(w http.ResponseWriter) {
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(s.cfg.WriteTimeout))
}

// rejectRequest answers with an error status, counts the request and logs the reason.
func (s *Server) rejectRequest(w http.ResponseWriter, r *http.Request, status int, why error) {
	if status == http.StatusForbidden || status == http.StatusMisdirectedRequest {
		s.counts.refused.Add(1)
	} else {
		s.counts.bad.Add(1)
	}
	s.logRefusal("request refused", why.Error(), r.RemoteAddr)
	s.extendWriteDeadline(w)
	http.Error(w, why.Error(), status)
}

// handleUnknownPath answers requests of later versions. This is normal during a rolling
// upgrade, so they are neither counted nor logged as errors.
func (s *Server) handleUnknownPath(w http.ResponseWriter, r *http.Request) {
	s.cfg.Log.DebugContext(r.Context(), "a request of a later version", slog.String("path", r.URL.Path), slog.String("from", r.RemoteAddr))
	s.extendWriteDeadline(w)
	http.Error(w, "this node does not support the request", http.StatusNotFound)
}

// acquireSlot takes a slot. Without a free slot it answers 503 and returns false.
func (s *Server) acquireSlot(w http.ResponseWriter, r *http.Request, p slots) bool {
	if p.tryAcquire() {
		s.counts.asks.Add(1)
		return true
	}
	s.answerBusy(w, r, p)
	return false
}

func (s *Server) answerBusy(w http.ResponseWriter, r *http.Request, p slots) {
	s.counts.busy.Add(1)
	s.logLimited(s.busyLog, "too many requests", fmt.Sprintf("%d requests of this kind are running: %s", cap(p), r.URL.Path), r.RemoteAddr)
	http.Error(w, "the node is busy, try again", http.StatusServiceUnavailable)
}

// storeShare returns the part of some slots that the requests for one store may use. The hash bounds the number of shares.
func (s *Server) storeShare(of slots, store string) slots {
	type key struct {
		of    slots
		store uint8
	}
	share, _ := s.shares.LoadOrStore(key{of, uint8(crc32.ChecksumIEEE([]byte(store)))}, make(slots, max(1, cap(of)*3/4)))
	return share.(slots)
}

func (s *Server) slotsFor(q cluster.Request) slots {
	switch {
	case q.Follow != 0: // a refused peer query would cost a second read of the origin
		return s.followers
	case q.ResidentOnly:
		return s.resident
	//mutate:false TestZoneRequestsDoNotBlockOtherRequests
	case q.Owner == cluster.HomeOwner:
		return s.home
	case q.Owner == cluster.Reader: // home owners wait for it
		return s.reader
	default:
		return s.zone
	}
}

func (s *Server) handleOpen(w http.ResponseWriter, r *http.Request) {
	m, ok := s.readMessage(w, r, MaxMessage)
	if !ok {
		return
	}
	if err := m.ValidateRange(s.cfg.Geometry); err != nil {
		s.rejectInvalid(w, r, m, err)
		return
	}
	p := s.slotsFor(m.Request)
	//mutate:false TestOneStoreLeavesSlotsToOthers
	if m.Store != "" {
		share := s.storeShare(p, m.Store)
		if !share.tryAcquire() {
			s.answerBusy(w, r, share)
			return
		}
		defer share.release()
	}
	if !s.acquireSlot(w, r, p) {
		return
	}
	defer p.release()
	s.writeAnswer(w, r, m, s.produceRange(m))
}

// handleCacheCalls registers the calls that LocalCache and Inventory answer.
func (s *Server) handleCacheCalls() {
	local, inventory := s.cfg.Local, s.cfg.Inventory
	checkObject := func(m Message) error { return ValidateObject(m.Object) }
	s.handleCall(callStat, checkObject, func(ctx context.Context, m Message) ([]byte, error) {
		o, err := local.Stat(ctx, m.Object)
		return encodeAnswer(encodeObject(o), err)
	})
	s.handleCall(callDrop, checkImageID, func(ctx context.Context, m Message) ([]byte, error) {
		return nil, local.Drop(ctx, m.Image, m.Uploaded)
	})
	if inventory != nil {
		s.handleInventory(callInventory, inventory.ListObjects)
		s.handleInventory(callPopular, inventory.ListPopular)
		s.handleCall(callTakeOver, nil, func(ctx context.Context, m Message) ([]byte, error) {
			done, err := inventory.TakeOver(ctx, m.From)
			return encodeAnswer(done, err)
		})
	}
}

func checkImageID(m Message) error {
	if m.Image == "" || len(m.Image) > 64 {
		return errors.New("the image id is missing")
	}
	return nil
}

func (s *Server) handleInventory(c *Call, list func(context.Context, cluster.InventoryRequest) (cluster.InventoryPage, error)) {
	check := func(m Message) error { _, err := m.InventoryRequest(s.cfg.Geometry); return err }
	s.handleCall(c, check, func(ctx context.Context, m Message) ([]byte, error) {
		q, _ := m.InventoryRequest(s.cfg.Geometry) // checked above
		p, err := list(ctx, q)
		if err != nil {
			return nil, err
		}
		return EncodePage(p)
	})
}

func encodeAnswer(v any, err error) ([]byte, error) {
	if err != nil {
		return nil, err
	}
	return json.Marshal(v)
}

// rejectInvalid answers an invalid message.
func (s *Server) rejectInvalid(w http.ResponseWriter, r *http.Request, m Message, err error) {
	switch {
	case errors.Is(err, ErrGeometry):
		s.rejectRequest(w, r, http.StatusConflict, fmt.Errorf("node %s uses chunks of %d bytes and extents of %d chunks; this node uses %d and %d", m.From, m.Geometry.ChunkSize, m.Geometry.ChunksPerExtent, s.cfg.Geometry.ChunkSize, s.cfg.Geometry.ChunksPerExtent))
	case errors.Is(err, chunk.ErrRange):
		s.rejectRequest(w, r, http.StatusRequestedRangeNotSatisfiable, err)
	default:
		s.rejectRequest(w, r, http.StatusBadRequest, err)
	}
}

package transport

import "sync/atomic"

// ServerStats counts since the start of the server.
type ServerStats struct {
	Requests        int64 // accepted
	Bytes           int64 // of chunk data sent
	Waits           int64 // waiting frames
	Abandoned       int64 // streams that ended because the client disconnected or stopped reading
	Failed          int64 // answered with an error
	Busy            int64 // rejected without a free slot
	ExcessConns     int64 // above the limit
	Refused         int64 // missing or wrong certificate, or a message in the name of another node
	Bad             int64 // invalid messages
	IncompleteConns int64 // closed before a complete request
}

type serverCounters struct {
	asks, bytes, waits, gone, failed, busy, crowded, refused, bad, cut atomic.Int64
}

// Stats returns the current counters.
func (s *Server) Stats() ServerStats {
	c := &s.counts
	return ServerStats{
		Requests: c.asks.Load(), Bytes: c.bytes.Load(), Waits: c.waits.Load(), Abandoned: c.gone.Load(), Failed: c.failed.Load(),
		Busy: c.busy.Load(), ExcessConns: c.crowded.Load(), Refused: c.refused.Load(), Bad: c.bad.Load(), IncompleteConns: c.cut.Load(),
	}
}

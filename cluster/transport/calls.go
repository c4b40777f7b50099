package transport

import (
	"context"
	"net/http"

	"glimpse/cachestore/chunk"
	"glimpse/cluster/placement"
)

// Call is a kind of request between nodes. Each call is a POST, which only the nodes of the cluster can send.
type Call struct {
	path string
	// extraBytes is the size by which a message may exceed MaxMessage.
	extraBytes int64
	// ownSlots returns how many requests of this call may run at once. nil: the call shares MaxCalls with others. A call that
	// may wait for a store needs its own slots, or it delays the invalidation of records.
	ownSlots func(ServerConfig) int
	// longAnswer allows answers of up to maxLongAnswer bytes instead of MaxAnswer.
	longAnswer bool
}

// The table of all requests except PathOpen, whose slots depend on its message. Nodes of the last release rely on
// the path, the size and the form of the answer.
var (
	// Questions for Client.Ask and Server.Handle.

	CallReport    = declare(Call{path: PathReport}) // without a question: the status of the node
	CallDirect    = declare(Call{path: PathDirect})
	CallRoster    = declare(Call{path: PathRoster, extraBytes: MaxQuestion})
	CallUpstream  = declare(Call{path: PathUpstream, extraBytes: MaxQuestion})
	CallDiagnosis = declare(Call{path: PathDiagnosis, extraBytes: MaxQuestion, ownSlots: func(c ServerConfig) int { return c.MaxCalls }})
	CallSupport   = declare(Call{path: PathSupport, longAnswer: true})
	CallHistory   = declare(Call{path: PathPrefix + "history", extraBytes: MaxQuestion, longAnswer: true})
	// A question about the capacity waits for a call for filler, so they share no slots.
	CallCapacity = declare(Call{path: PathPrefix + "capacity", ownSlots: func(c ServerConfig) int { return c.MaxCalls }})
	CallFiller   = declare(Call{path: PathPrefix + "filler", longAnswer: true})
	// Reports of reads are frequent, and must not delay the invalidation of records.
	CallReads = declare(Call{
		path: PathPrefix + "reads", extraBytes: MaxQuestion, ownSlots: func(c ServerConfig) int { return c.MaxCalls },
	})
	// Clients ask for the progress of their uploads, which must not delay the invalidation of records either.
	CallProgress = declare(Call{path: PathPrefix + "progress", ownSlots: func(c ServerConfig) int { return c.MaxCalls }})
	// A transaction may wait for locks.
	CallDelegate = declare(Call{path: PathPrefix + "delegate", extraBytes: MaxQuestion, longAnswer: true, ownSlots: func(c ServerConfig) int { return c.MaxCalls }})

	// Calls whose messages this package writes and checks.

	callPing      = declare(Call{path: PathPing})
	callStat      = declare(Call{path: PathStat, ownSlots: func(c ServerConfig) int { return c.MaxStats }})
	callAhead     = declare(Call{path: PathPrefix + "ahead", ownSlots: func(ServerConfig) int { return maxAheadCalls }})
	callDrop      = declare(Call{path: PathDrop})
	callInventory = declare(Call{path: PathInventory})
	callPopular   = declare(Call{path: PathPopular})
	callTakeOver  = declare(Call{path: PathTakeOver})
	callMembers   = declare(Call{path: PathMembers, extraBytes: MaxMemberList})

	// Calls that take over their connection; see Client.OpenConn.

	callLink      = declare(Call{path: PathLink, ownSlots: func(c ServerConfig) int { return c.MaxLinks }})
	callRelay     = declare(Call{path: PathRelay, ownSlots: func(c ServerConfig) int { return c.MaxRelays }})
	callStoreWork = declare(Call{path: PathStoreWork, ownSlots: func(ServerConfig) int { return maxStoreWork }})
)

// allCalls has the entries of the table.
var allCalls []*Call

func declare(c Call) *Call {
	allCalls = append(allCalls, &c)
	return &c
}

// Ask returns the answer of a node to a question, which is JSON or empty. cluster.ErrUnsupported: the node has no handler,
// for example because it runs an earlier version.
func (p *Client) Ask(ctx context.Context, n placement.Node, c *Call, question []byte) ([]byte, error) {
	if c.longAnswer {
		var answer []byte
		if err := p.AskInPieces(ctx, n, c, question, func(piece []byte) { answer = append(answer, piece...) }); err != nil {
			return nil, err
		}
		return answer, nil
	}
	return p.call(ctx, n, c.path, Message{Question: question})
}

// Handler answers a question. The text of its error does not reach the other node; see EncodeError.
type Handler func(ctx context.Context, question []byte) ([]byte, error)

// Handle sets the only handler of a call. Until then, or if h is nil, the requests get 404.
func (s *Server) Handle(c *Call, h Handler) {
	if h != nil {
		s.handleCall(c, nil, func(ctx context.Context, m Message) ([]byte, error) { return h(ctx, m.Question) })
	}
}

// HandleWithSender is Handle for a handler that needs the id of the other node, which its certificate has proved.
func (s *Server) HandleWithSender(c *Call, h func(ctx context.Context, sender string, question []byte) ([]byte, error)) {
	s.handleCall(c, nil, func(ctx context.Context, m Message) ([]byte, error) { return h(ctx, m.From, m.Question) })
}

// handleCall is route for a call that answers in frames.
func (s *Server) handleCall(c *Call, check func(Message) error, answer func(context.Context, Message) ([]byte, error)) {
	s.route(c, check, func(w http.ResponseWriter, r *http.Request, m Message) {
		s.writeAnswer(w, r, m, func(ctx context.Context, give func(answerItem) bool, used <-chan struct{}) {
			b, err := answer(ctx, m)
			if c.longAnswer {
				giveLongAnswer(give, used, b, err)
				return
			}
			give(answerItem{t: FrameAnswer, data: b, err: chunk.MaskEOF(err)})
		})
	})
}

// route passes to serve the requests of a call that are valid and get a slot. check may be nil.
func (s *Server) route(c *Call, check func(Message) error, serve func(http.ResponseWriter, *http.Request, Message)) {
	free := s.callSlots[c]
	s.mux.HandleFunc(c.path, func(w http.ResponseWriter, r *http.Request) {
		//mutate:replace TestEachCallKeepsItsLimits c.extraBytes => MaxMemberList
		m, ok := s.readMessage(w, r, MaxMessage+c.extraBytes)
		if !ok {
			return
		}
		if check != nil {
			if err := check(m); err != nil {
				s.rejectInvalid(w, r, m, err)
				return
			}
		}
		if !s.acquireSlot(w, r, free) {
			return
		}
		defer free.release()
		serve(w, r, m)
	})
}

func newCallSlots(cfg ServerConfig) map[*Call]slots {
	all, shared := map[*Call]slots{}, make(slots, cfg.MaxCalls)
	for _, c := range allCalls {
		all[c] = shared
		//mutate:false TestEachCallKeepsItsLimits
		if c.ownSlots != nil {
			all[c] = make(slots, c.ownSlots(cfg))
		}
	}
	return all
}

package transport

import (
	"cmp"
	"context"
	"io"

	"glimpse/cachestore/chunk"
	"glimpse/cluster/placement"
)

// maxLongAnswer is the largest size of a long answer in bytes. Its rest is missing.
const maxLongAnswer = 16 << 20

// giveLongAnswer sends an answer as pieces, so it need not fit into one frame.
func giveLongAnswer(give func(answerItem) bool, used <-chan struct{}, b []byte, err error) {
	if err == nil && give(answerItem{t: FramePiece, p: chunk.Piece{Len: int64(len(b)), Data: b}}) {
		<-used
	}
	give(answerItem{err: cmp.Or(maskEOF(err), io.EOF)})
}

// callLong sends a request, and joins the pieces of its answer.
func (p *Client) callLong(ctx context.Context, n placement.Node, path string, m Message) ([]byte, error) {
	at := p.peerFor(n)
	return at.exchange(ctx, at.calls, func(x *exchange) (answer []byte, err error) {
		f, err := x.readFirstFrame(path, m, FramePiece)
		for x.stall.reset(); err == nil && f.Type == FramePiece && len(answer) < maxLongAnswer; f, err = x.readFrame() {
			answer = append(answer, f.Data()...)
		}
		return answer, err
	})
}

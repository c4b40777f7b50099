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
	give(answerItem{err: cmp.Or(chunk.MaskEOF(err), io.EOF)})
}

// AskInPieces is Ask for a call with a long answer. Each piece is valid until use returns.
func (p *Client) AskInPieces(ctx context.Context, n placement.Node, c *Call, question []byte, use func(piece []byte)) error {
	at := p.peerFor(n)
	_, err := at.exchange(ctx, at.calls, func(x *exchange) ([]byte, error) {
		f, err := x.readFirstFrame(c.path, Message{Question: question}, FramePiece)
		x.stall.reset()
		for size := 0; err == nil && f.Type == FramePiece && size < maxLongAnswer; f, err = x.readFrame() {
			use(f.Data())
			size += len(f.Data())
		}
		if err == nil && f.Type != FramePiece {
			err = x.readEnd(nil)
		}
		return nil, err
	})
	return err
}

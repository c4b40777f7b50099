package transport

import (
	"cmp"
	"context"

	"glimpse/cachestore/chunk"
)

var waitingFrame = AppendFrame(nil, FrameWaiting, nil, nil)

// addLimitedPiece sends a piece with data within ServerConfig.SendRate. Each turn sends whole frames. So the waits lie between
// frames, where waiting frames keep the client from giving up.
func (f *frameWriter) addLimitedPiece(ctx context.Context, p chunk.Piece) {
	f.s.counts.bytes.Add(p.Len)
	limit := f.s.cfg.SendRate
	for f.flush() && p.Len > 0 {
		portion := limit.Portion(MaxFrameData)
		for p.Len > 0 && int64(len(f.buf)) < portion { // a turn has room for several compressed frames
			n, part := min(p.Len, portion), p
			part.Len, part.Data = n, p.Data[:n]
			f.encode(part)
			p.Off, p.Len, p.Data = p.Off+n, p.Len-n, p.Data[n:]
		}
		//mutate:replace TestSendRateIsNoStall f.s.cfg.Heartbeat => 0
		err := limit.WaitWithHeartbeat(ctx, int64(len(f.buf)), f.s.cfg.Heartbeat, f.sendWaitingFrame)
		f.err = cmp.Or(f.err, err)
	}
}

// sendWaitingFrame sends a waiting frame ahead of the frames in the buffer.
func (f *frameWriter) sendWaitingFrame() {
	f.s.counts.waits.Add(1)
	frames := f.buf
	f.buf = waitingFrame
	f.flush()
	f.buf = frames
}

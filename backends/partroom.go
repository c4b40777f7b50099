package backends

import "time"

const (
	// drainTime limits the parts of an upload to those that the store takes in this time, even if further requests gain
	// nothing. The client's connection is silent meanwhile, and load balancers often allow 60 s. A shorter time would
	// keep slow stores narrow: at 5 MB/s for each request, a trial with three segments of 64 MiB needs 40 s.
	drainTime = 50 * time.Second
	// silentShare is the share of the timeout for which a part may have to wait for its answer.
	silentShare = 0.7
)

// partRoom has the bytes that one upload holds, and may hold. The window guards it.
type partRoom struct {
	held, allowed int64
	load          float64 // sum of held bytes times seconds
	changed       time.Time
}

// hold changes the held bytes, and returns the new state.
func (g *PartGroup) hold(bytes int64) partRoom {
	g.Window.mu.Lock()
	defer g.Window.mu.Unlock()
	r, now := &g.room, time.Now()
	r.load += float64(r.held) * now.Sub(r.changed).Seconds()
	r.held, r.changed = r.held+bytes, now
	g.Window.held += bytes
	return *r
}

// fitRoom follows the measurement of a part. before is the state at the beginning of this part.
func (g *PartGroup) fitRoom(before partRoom, size int64, s partSpeed) {
	now, w := g.hold(0), g.Window
	if s.took <= 0 {
		return
	}
	parallel := (now.load - before.load) / now.changed.Sub(before.changed).Seconds() / float64(size)
	rounds := drainTime.Seconds() / s.took.Seconds()
	//mutate:false TestUploadHoldsOnlyWhatItsStoreTakesInTime
	if s.silence > 0 { // a buffering proxy takes a whole part at once, and is silent until the store has it
		rounds = min(rounds, silentShare*w.fallback.timeout.Seconds()/s.silence.Seconds())
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	g.room.allowed = int64(rounds * parallel * float64(s.bytes))
	w.lastRoom = g.room.allowed
	w.changed.Broadcast()
}

// allowed returns the room of the store's last measurement until the upload has its own one. Beside other uploads, the
// store may be much slower for each of them. The caller has locked the window.
func (g *PartGroup) allowed() int64 {
	//mutate:replace TestUploadBeginsWithRoomOfLastOne && w.held == g.room.held =>
	if w := g.Window; g.room.allowed == 0 && w.held == g.room.held {
		return w.lastRoom
	}
	return g.room.allowed
}

// AwaitRoom implements PartWriter.AwaitRoom.
func (g *PartGroup) AwaitRoom(size int64) {
	w, r := g.Window, &g.room
	w.mu.Lock()
	defer w.mu.Unlock()
	for r.held > 0 && r.held+size > firstWidthBytes && (r.held+size > g.allowed() || w.fallback.IsNarrow()) {
		w.round.wasFull = true
		w.changed.Wait()
	}
}

package main

import "slices"

// slowRow is a value of the workload slow-store with the numbers of all rounds.
type slowRow struct {
	value
	rounds []float64
}

// note keeps the number of one round.
func (s *slowStore) note(v value) {
	i := slices.IndexFunc(s.rows, func(r *slowRow) bool { return r.Name == v.Name })
	if i < 0 {
		i, s.rows = len(s.rows), append(s.rows, &slowRow{value: v})
	}
	s.rows[i].rounds = append(s.rows[i].rounds, v.Number)
}

// repeat runs up to three rounds, and reports the medians of their notes.
func (s *slowStore) repeat(round func()) {
	for range min(s.rounds, 3) {
		round()
	}
	for _, r := range s.rows {
		r.Number = median(r.rounds)
		s.report(r.value)
	}
	s.rows = nil
}

// rateOf returns the MB/s of work that moves one image.
func (s *slowStore) rateOf(work func()) float64 {
	return float64(s.size) / 1e6 / secondsOf(work)
}

// measurePeer notes and returns the rate of another program.
func (s *slowStore) measurePeer(name string, work func()) float64 {
	rate := s.rateOf(work)
	s.note(value{Name: name, Number: rate, Unit: "MB/s", Goal: noGoal, OfPeer: true})
	return rate
}

// measureShare notes the rate of work, also as a ratio to the control's rate.
func (s *slowStore) measureShare(name string, control, goal float64, work func()) {
	rate := s.rateOf(work)
	s.note(value{Name: name, Number: rate, Unit: "MB/s", Goal: noGoal, AtLeast: true})
	s.note(value{Name: name + ", share", Number: rate / control, Goal: goal, AtLeast: true})
}

// measureRead is measureShare for work that must read the image once. It returns the most answers at once.
func (s *slowStore) measureRead(name string, control, goal float64, work func()) (most float64) {
	s.proxy.takeCounts()
	s.measureShare(name, control, goal, work)
	sent, most := s.proxy.takeCounts()
	if sent < float64(s.size) {
		s.Fatalf("%s: the slow store has sent only %.0f of %d bytes", name, sent, s.size)
	}
	s.note(value{Name: name + ", data from the store", Number: sent / float64(s.size), Unit: "x", Goal: 1.01})
	return most
}

// measureDownload is measureRead for one client of a node with empty caches.
func (s *slowStore) measureDownload(g *glimpse, id string, control, goal float64) (most float64) {
	s.check(g.restartCold(s.ctx))
	return s.measureRead("download", control, goal, func() { s.check(download(s.ctx, g.file(id), s.size)) })
}

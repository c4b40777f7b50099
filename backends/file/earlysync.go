package file

// syncStep is the amount of new data after which an upload syncs its file in the background.
const syncStep = 32 << 20

// earlySync syncs a file while it is written. Virtual disks and filers keep gigabytes in their write cache. Without early
// syncs, the client would wait at the end until they have written all of it.
type earlySync struct {
	pending int64      // bytes since the start of the last sync
	running chan error // gets the result of the running sync; nil: none runs
}

// wrote starts a sync if it is due and none runs. It returns the error of an earlier sync, which the kernel reports only once.
func (s *earlySync) wrote(n int, sync func() error) error {
	s.pending += int64(n)
	if s.pending < syncStep || s.running != nil && len(s.running) == 0 {
		return nil
	}
	if err := s.wait(); err != nil {
		return err
	}
	result := make(chan error, 1)
	s.pending, s.running = 0, result
	go func() { result <- sync() }()
	return nil
}

// wait returns the result of the running sync.
func (s *earlySync) wait() error {
	if s.running == nil {
		return nil
	}
	defer func() { s.running = nil }()
	return <-s.running
}

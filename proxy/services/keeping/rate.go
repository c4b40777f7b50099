package keeping

import (
	"bytes"
	"context"
	"slices"
	"time"

	"glimpse/registry/base/pause"
)

// bookedTime is the part of a site's schedule that a node books at once. An idle site has a credit of the same length.
const bookedTime = time.Second

// zeroBlock is the unit in which zeros are not counted. They don't cross the network.
var zeroBlock [64 << 10]byte

// Wait returns when the rate of the store's site allows this data of a rule's copy.
func (s *Service) Wait(ctx context.Context, store string, data []byte) error {
	site, rate := s.rules.Load().siteOf(store)
	if rate <= 0 {
		return nil
	}
	var need int64
	for block := range slices.Chunk(data, len(zeroBlock)) {
		if !bytes.Equal(block, zeroBlock[:len(block)]) {
			need += int64(len(block))
		}
	}
	for need = s.pay(site, need, 0); need > 0; need = s.pay(site, need, rate) {
		wait, err := s.config.Registry.BookTransfer(ctx, site, bookedTime, bookedTime)
		//mutate:false TestRateAppliesWithoutDatabase
		if err != nil { // without the database, each copy keeps the rate on its own
			wait = bookedTime
		}
		if err := pause.For(ctx, wait); err != nil {
			return err
		}
	}
	return nil
}

// pay adds booked bytes to the credit of a site, and takes the needed ones from it. It returns the missing bytes.
func (s *Service) pay(site string, need, booked int64) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	credit := s.credits[site] + booked
	paid := min(credit, need)
	s.credits[site] = credit - paid
	return need - paid
}

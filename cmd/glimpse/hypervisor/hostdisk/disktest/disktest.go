// Package disktest has a source of disks for tests.
package disktest

import (
	"context"
	"crypto/sha1"
	"encoding/hex"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"glimpse/cachestore/chunk"
	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/cmd/glimpse/hypervisor/hostdisk"
	"glimpse/proxy/formats/holes"
	"glimpse/registry/base/pause"
)

// ErrDown is the error of a source that is down.
var ErrDown = errors.New("the nodes don't answer")

// Source keeps disks, holds and read orders in memory. It is safe for concurrent use.
type Source struct {
	// Delay is the time before each response. Each is called before each block that is sent, and can
	// end the response; both are optional. Set them before the first use.
	Delay time.Duration
	Each  func(block uint32) error
	// IsFast makes the link to the source count as fast.
	IsFast bool
	// Withdrawn is the answer to requests for holds, unless HoldError is set.
	Withdrawn bool
	HoldError error

	mu       sync.Mutex
	down     bool
	disks    map[string][]byte // by image id
	requests [][]uint32
	holds    map[string]bool
	orders   map[string][]uint32

	knowsHoles bool
}

// Add adds the disk of an image.
func (s *Source) Add(imageID string, data []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.disks == nil {
		s.disks = map[string][]byte{}
	}
	s.disks[imageID] = data
}

// SetDown starts or ends an outage. Running transfers break.
func (s *Source) SetDown(down bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.down = down
}

// Requests returns the lists of all requests for blocks.
func (s *Source) Requests() [][]uint32 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.requests)
}

// use calls fn while no other method runs. It returns ErrDown during an outage.
func (s *Source) use(fn func() error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.down {
		return ErrDown
	}
	if s.holds == nil {
		s.holds, s.orders = map[string]bool{}, map[string][]uint32{}
	}
	return fn()
}

func (s *Source) disk(imageID string) (data []byte, err error) {
	err = s.use(func() error {
		if data = s.disks[imageID]; data == nil {
			return hostdisk.ErrNoDisk
		}
		return nil
	})
	return data, err
}

// FindDisk implements hostdisk.Source.
func (s *Source) FindDisk(ctx context.Context, name string) (image hostdisk.Image, err error) {
	if err := pause.For(ctx, s.Delay); err != nil {
		return image, err
	}
	err = s.use(func() error {
		for id, data := range s.disks {
			if sum := sha1.Sum([]byte(id)); hex.EncodeToString(sum[:]) == name {
				image = hostdisk.Image{ID: id, Size: int64(len(data)), Checked: true}
				return nil
			}
		}
		return hostdisk.ErrNoDisk
	})
	return image, err
}

// Holds returns the ids of the images that the host holds.
func (s *Source) Holds() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Sorted(maps.Keys(s.holds))
}

// Hold implements hostdisk.Source. Holds never expire.
func (s *Source) Hold(_ context.Context, image hostdisk.Image) (hostdisk.Hold, error) {
	return hostdisk.Hold{Life: time.Hour, Withdrawn: s.Withdrawn}, s.use(func() error {
		if s.HoldError == nil {
			s.holds[image.ID] = true
		}
		return s.HoldError
	})
}

// Release implements hostdisk.Source.
func (s *Source) Release(_ context.Context, image hostdisk.Image) error {
	return s.use(func() error { delete(s.holds, image.ID); return nil })
}

// ReadOrder implements hostdisk.Source.
func (s *Source) ReadOrder(_ context.Context, image hostdisk.Image) (order []uint32, err error) {
	err = s.use(func() error { order = s.orders[image.ID]; return nil })
	return order, err
}

// SaveReadOrder implements hostdisk.Source.
func (s *Source) SaveReadOrder(_ context.Context, image hostdisk.Image, blocks []uint32) error {
	return s.use(func() error { s.orders[image.ID] = blocks; return nil })
}

// ListNodeStates implements hostdisk.Source.
func (s *Source) ListNodeStates(context.Context) (states []string) {
	_ = s.use(func() error { states = []string{"node"}; return nil }) // an outage leaves the list empty
	return states
}

// SetHoles sets whether the source knows the holes of its disks.
func (s *Source) SetHoles(known bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.knowsHoles = known
}

// ListHoles implements hostdisk.Source.
func (s *Source) ListHoles(_ context.Context, image hostdisk.Image) (*holes.Map, error) {
	disk, err := s.disk(image.ID)
	s.mu.Lock()
	known := s.knowsHoles
	s.mu.Unlock()
	if err != nil || !known {
		return nil, err
	}
	var r holes.Runs
	n := uint32(0)
	for part := range slices.Chunk(disk, imageapi.BlockSize) {
		r.Add(1, chunk.IsZero(part))
		n++
	}
	var m holes.Map
	return &m, m.Append(r.Encode(), n)
}

// ReadBlocks implements hostdisk.Source.
func (s *Source) ReadBlocks(ctx context.Context, image hostdisk.Image, blocks []uint32, link *imageapi.LinkSpeed, each func(uint32, []byte) error) error {
	s.mu.Lock()
	s.requests = append(s.requests, slices.Clone(blocks))
	s.mu.Unlock()
	if err := pause.For(ctx, s.Delay); err != nil {
		return err
	}
	if s.IsFast {
		link.Measure(imageapi.BlockSize, 0)
	}
	for _, b := range blocks {
		disk, err := s.disk(image.ID)
		if err != nil {
			return err
		}
		first := int(b) * imageapi.BlockSize
		data := slices.Clone(disk[first:min(first+imageapi.BlockSize, len(disk))])
		if s.Each != nil {
			if err := s.Each(b); err != nil {
				return err
			}
		}
		if err := each(b, data); err != nil {
			return err
		}
	}
	return nil
}

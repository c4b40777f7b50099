package cachestore

import (
	"bytes"
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"glimpse/cachestore/chunk"
)

// imageOrigins gives each image an origin of its own.
type imageOrigins map[string]*origin

func (m imageOrigins) OpenRange(ctx context.Context, o chunk.Object, off, n int64) (chunk.Stream, error) {
	return m[o.ImageID()].OpenRange(ctx, o, off, n)
}

func objectOfImage(data []byte, id string) chunk.Object {
	o := testObject(data)
	o.Ref = id + "/1"
	return o
}

// pausingOrigin waits in the middle of the first chunk for a value from gate. Then it ends with err, or continues if err is nil.
func pausingOrigin(data []byte, gate <-chan struct{}, err error) *origin {
	return &origin{data: data, failAt: func(off int64) error {
		if off != 32*kib {
			return nil
		}
		<-gate
		return err
	}}
}

func withWrongByte(data []byte) []byte {
	data = bytes.Clone(data)
	data[5] ^= 1
	return data
}

// startRead reads an object with early bytes in the background, until the reader has to wait. result returns the error
// of the read.
func startRead(t *testing.T, l *Level, o chunk.Object, want []byte) (result func() error) {
	done := make(chan error, 1)
	go func() {
		got, err := readRange(chunk.WithEarlyBytes(t.Context()), l, o, 0, -1)
		if err == nil && !bytes.Equal(got, want) {
			t.Errorf("the complete response for %q has wrong bytes", o.Ref)
		}
		done <- err
	}()
	synctest.Wait()
	return func() error { return <-done }
}

func openStoreWithManifest(t *testing.T, data []byte) *Store {
	c := testConfig(8)
	c.Manifests = manifest(data)
	return openStore(t, c, nil)
}

func TestImageIsReadDespiteFaultOfImageWithEqualData(t *testing.T) {
	data := randomImage(2 * 64 * kib)
	for name, c := range map[string]struct {
		stored    []byte
		end, want error
	}{
		"sound":   {stored: data},
		"rotted":  {stored: withWrongByte(data), want: chunk.ErrCorrupt},
		"deleted": {stored: data, end: chunk.ErrNotFound, want: chunk.ErrNotFound},
		"outage":  {stored: data, end: chunk.ErrUnavailable, want: chunk.ErrUnavailable},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				gate, own := make(chan struct{}), &origin{data: data}
				l := openStoreWithManifest(t, data).NewLevel("home", imageOrigins{"first": pausingOrigin(c.stored, gate, c.end), "second": own})
				first := startRead(t, l, objectOfImage(data, "first"), data)
				second := startRead(t, l, objectOfImage(data, "second"), data)
				close(gate)
				if err := first(); !errors.Is(err, c.want) {
					t.Errorf("the first image: got %v, want %v", err, c.want)
				}
				if err := second(); err != nil {
					t.Errorf("the second image: %v", err)
				}
				if n, _ := own.stats(); c.want == nil && n > 0 {
					t.Errorf("the images have not shared the fetch: %d bytes were read twice", n)
				}
			})
		})
	}
}

// Otherwise the last of many images with equal data would wait for a failed fetch of each other image.
func TestReadersOfEqualImagesGiveUpDuringOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		data, gate := randomImage(64*kib), make(chan struct{})
		down := pausingOrigin(data, gate, chunk.ErrUnavailable)
		l := openStoreWithManifest(t, data).NewLevel("home", down)
		var results []func() error
		for _, id := range "abcdefghij" {
			results = append(results, startRead(t, l, objectOfImage(data, string(id)), data))
		}
		for range maxForeignRetries + 1 {
			select {
			case gate <- struct{}{}:
			default: // no fetch runs
			}
			synctest.Wait()
		}
		close(gate)
		for _, result := range results {
			if err := result(); !errors.Is(err, chunk.ErrUnavailable) {
				t.Errorf("got %v", err)
			}
		}
		if _, opens := down.stats(); opens != maxForeignRetries+1 {
			t.Errorf("the store got %d requests", opens)
		}
	})
}

func TestWrongBytesOfFailedFetchFromReachNoReader(t *testing.T) {
	for name, end := range map[string]error{"wrong digest": nil, "broken stream": chunk.ErrUnavailable} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				data, gate := randomImage(64*kib), make(chan struct{})
				l := openStoreWithManifest(t, data).NewLevel("home", &origin{data: data})
				copied := make(chan error, 1)
				go func() {
					copied <- l.FetchFrom(t.Context(), testObject(data), 0, pausingOrigin(withWrongByte(data), gate, end))
				}()
				synctest.Wait()
				result := startRead(t, l, testObject(data), data)
				close(gate)
				if copyErr, err := <-copied, result(); copyErr == nil || err != nil {
					t.Errorf("FetchFrom: %v, reader: %v", copyErr, err)
				}
			})
		})
	}
}

func TestReaderWithUnverifiedBytesDoesNotChangeOwner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		data, gate, owns := randomImage(64*kib), make(chan struct{}), false
		s := openStoreWithManifest(t, data)
		l := s.NewLevelWithRemote("client", s.NewLevel("home", &origin{data: data}), Remote{
			Source: pausingOrigin(withWrongByte(data), gate, chunk.ErrUnresolved), Owns: func(chunk.Object, int) bool { return owns },
		})
		result := startRead(t, l, testObject(data), data)
		owns = true
		close(gate)
		if result() == nil {
			t.Error("the response was not cut")
		}
	})
}

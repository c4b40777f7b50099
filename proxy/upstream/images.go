package upstream

import (
	"slices"
	"strings"
	"sync"
	"time"

	"glimpse/cachestore/chunk"

	"github.com/hashicorp/golang-lru/v2/simplelru"
)

const (
	// maxImages limits the images that a node knows.
	maxImages = 4_096
	// rejectionLife is the time in which a download that has received wrong data may still be running.
	rejectionLife = 24 * time.Hour
)

// imageState is all that this node knows about an image, except for permissions and copies. The node forgets it as a whole.
type imageState struct {
	record      record      // zero until a client of this node may read the image
	asked       time.Time   // before the record was requested
	changed     time.Time   // the image was not changed through this node after this time
	opened      time.Time   // the start of the last download on this node
	credentials credentials // of such a client
	withdrawn   withdrawn   // zero unless the upstream service has refused the image to a compute host

	diskSource diskSource // zero unless the image was converted

	content  content
	noRanges bool      // the store of the upstream service refuses ranges
	rejected time.Time // when wrong data was dropped

	checkedKey chunk.Key // of the file at the last File.Check
	checked    time.Time

	readers readerIDs // as this node has heard
	elected readerIDs // as this node has decided, if it is the coordinator
}

// content has the results of reading the file of imageState.record.
type content struct {
	digests []byte // of all chunks; nil until the hash of the whole file was found correct
	// direct has the digests of chunks that were read without the whole file, and directExtent is their extent. nil: none were.
	direct       map[int]chunk.Digest
	directExtent int
}

// imageTable has the states of the images that were used last. Only a permitted request or another node adds an image.
// So nobody can displace the states with invented ids.
type imageTable struct {
	mu         sync.Mutex
	states     *simplelru.LRU[string, *imageState]
	lastChange time.Time // of any image through this node
}

func newImageTable() *imageTable { return &imageTable{states: newLRU[string, *imageState](maxImages)} }

// ifKnown calls fn with the state of an image, if there is one. fn runs under the lock.
func (t *imageTable) ifKnown(id string, fn func(*imageState)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if m, ok := t.states.Get(id); ok {
		fn(m)
	}
}

// update is like ifKnown, but creates a missing state.
func (t *imageTable) update(id string, fn func(*imageState)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	m, ok := t.states.Get(id)
	if !ok {
		if t.states.Len() == maxImages {
			t.forgetOneLocked()
		}
		//mutate:replace TestChangeOutlivesStateOfImage changed: t.lastChange =>
		m = &imageState{changed: t.lastChange}
		t.states.Add(id, m)
	}
	fn(m)
}

// forgetOneLocked forgets the least recently used image. Images that had wrong data go last, because only their state keeps
// clients from completing a wrong file.
func (t *imageTable) forgetOneLocked() {
	for range t.states.Len() {
		id, m, _ := t.states.GetOldest()
		//mutate:true TestRejectionOutlivesManyOtherImages
		if time.Since(m.rejected) > rejectionLife {
			break
		}
		t.states.Get(id)
	}
	_, m, _ := t.states.RemoveOldest()
	m.credentials.forget()
}

// all calls fn with each state, the most recently used first. fn runs under the lock.
func (t *imageTable) all(fn func(*imageState)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, m := range slices.Backward(t.states.Values()) {
		fn(m)
	}
}

// noteChange records that a client has changed an image. Some databases ignore the case of ids.
func (t *imageTable) noteChange(id string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.lastChange = time.Now()
	for _, known := range t.states.Keys() {
		if strings.EqualFold(known, id) {
			m, _ := t.states.Peek(known)
			m.changed = t.lastChange
		}
	}
}

// changed returns a time after which the image was not changed through this node. For an unknown image, each change counts.
func (t *imageTable) changed(id string) time.Time {
	t.mu.Lock()
	defer t.mu.Unlock()
	if m, ok := t.states.Peek(id); ok {
		return m.changed
	}
	return t.lastChange
}

// findDownload returns chunk.ErrNotFound unless a download of the image has begun within age.
func (t *imageTable) findDownload(id string, age time.Duration) error {
	err := chunk.ErrNotFound
	t.ifKnown(id, func(m *imageState) {
		if time.Since(m.opened) < age {
			err = nil
		}
	})
	return err
}

// record returns the record of an image that a client of this node may read, and the time before its request.
func (t *imageTable) record(id string) (r record, asked time.Time, ok bool) {
	t.ifKnown(id, func(m *imageState) { r, asked = m.record, m.asked })
	return r, asked, r.ID != ""
}

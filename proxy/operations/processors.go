package operations

import (
	"os"
	"runtime"
	"sync"
)

// largeUpload is the size from which an upload is worth spare processors. Adding them stops all goroutines for a moment.
// Tests change it.
var largeUpload = int64(32 << 20)

const (
	// uploadGoroutines are the goroutines of an upload: three hashes, and two that read and write.
	uploadGoroutines = 5
	ioGoroutines     = 2
)

// spareProcessors lets the Go runtime use more processors (GOMAXPROCS) than a small machine has cores, while large
// uploads run. Otherwise a write to the disk keeps one of the few processors for milliseconds while its core is idle,
// and nothing reads the connection while the hashes have all of them. hashing.Limit still bounds the hashes by the cores.
var spareProcessors processors

type processors struct {
	mu      sync.Mutex
	uploads int
	added   bool
}

// add adds the processors until each caller has called remove. It respects the variable GOMAXPROCS.
func (p *processors) add() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.uploads++
	if n := runtime.GOMAXPROCS(0); !p.added && n < uploadGoroutines && os.Getenv("GOMAXPROCS") == "" {
		runtime.GOMAXPROCS(min(n+ioGoroutines, uploadGoroutines))
		p.added = true
	}
}

func (p *processors) remove() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.uploads--; p.uploads == 0 && p.added {
		runtime.SetDefaultGOMAXPROCS() // follows the limit of a container again
		p.added = false
	}
}

package main

import "os"

// raceBuildFlags leave out SQLite, which is translated C. The detector would make each statement many times slower, and can't check
// its memory. All other packages need the detector: the linker may take their copy of generic code such as sync.Map, for the whole program.
var raceBuildFlags = []string{"-gcflags=modernc.org/...=-d=checkptr=0", "-gcflags=modernc.org/sqlite/lib=-race=false -d=checkptr=0"}

// keepShadowMemory lets the detector clear its records of a new buffer in place, up to 64 MiB. By default, it asks the kernel for new
// pages from 64 KiB on, and their page faults take up to half of the time of tests with image data. The checks are the same.
func keepShadowMemory() error {
	return os.Setenv("GORACE", "clear_shadow_mmap_threshold=67108864 "+os.Getenv("GORACE"))
}

package modeltest

import (
	"fmt"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/proxy/images/origin/origintest"
	"glimpse/registry/image"
)

// A node dies before or after each step of a conversion. The image then has its old data or the new one, and the reaper
// removes the other within some days.
func TestNodeDeathDuringConversion(t *testing.T) {
	disk := make([]byte, 32<<10)
	copy(disk[20<<10:], "data")
	file := origintest.MakeQcow2(disk)
	body := uploadBody{data: file, disk: disk, declaredSize: int64(len(file))}
	for name, run := range map[string]func(w *system){
		"upload": func(w *system) { w.uploadIfQueued(w.createImageOf("qcow2"), body) },
		"store convert": func(w *system) {
			e := w.createImageOf("qcow2")
			w.uploadIfQueued(e, uploadBody{data: file, declaredSize: -1})
			if e != nil && e.isReadable() {
				w.convert(e, disk)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			o := defaultOptions
			o.StoreRaw = name == "upload"
			w := newTestSystem(t, o)
			run(w)
			steps := w.faults.steps
			w.audit()
			w.close()
			for i := range steps {
				for _, after := range []bool{false, true} {
					t.Run(fmt.Sprintf("%d %s after %v", i+1, steps[i], after), func(t *testing.T) {
						w := newTestSystem(t, o)
						defer w.close()
						w.faults.dieAtStep(i+1, after)
						run(w)
						w.restart(true, uint64(i))
						w.audit()
					})
				}
			}
		})
	}
}

// convert converts an image, and then expects the data that its record names.
func (w *system) convert(e *imageModel, disk []byte) {
	w.t.Helper()
	ctx, cancel := w.newContext()
	defer cancel()
	m, err := w.registry.Get(ctx, e.id)
	testkit.Must(w.t, err)
	before := w.faults.triggeredCount()
	if _, err := w.ops.Copier.Convert(ctx, m, nil); err != nil {
		w.requireFault("a conversion", before, err)
	}
	var got image.Image
	got, err = w.registry.Get(ctx, e.id)
	testkit.Must(w.t, err)
	if *got.DiskFormat == "raw" {
		e.data = disk
	}
}

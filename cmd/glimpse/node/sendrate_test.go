package node

import (
	"testing"
	"time"

	"glimpse/bench/testkit"
)

func TestImageDataWaitsForReloadedSendRate(t *testing.T) {
	r := startWithFiles(t)
	id := r.upload(string(testkit.Bytes(1 << 20)))
	r.writeFile(t, "glimpse.yaml", "{limits: {send_rate: 64KiB}, "+storesYAML("former")+"}")
	if log := r.reload(t); r.sendRate.Limit() != 64<<10 {
		t.Fatalf("the limit is %d: %s", r.sendRate.Limit(), log)
	}
	own := "/glimpse/v1/images/" + id
	for _, path := range []string{"/v2/images/" + id + "/file", own + "/raw", own + "/blocks?list=0", own + "/blocks?list=0-7"} {
		r.sendRate.SetLimit(1)
		testkit.Must(t, r.sendRate.Wait(t.Context(), 1<<20))
		r.user().expect(200, "GET", own+"/manifest", "")
		time.AfterFunc(50*time.Millisecond, func() { r.sendRate.SetLimit(0) })
		if r.user().expect(200, "GET", path, ""); r.sendRate.Limit() != 0 {
			t.Errorf("%s does not wait", path)
		}
	}
}

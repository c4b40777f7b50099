package hostdisk_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/hypervisor/hostdisk"
)

// writeUntilKilled reads random blocks in the first half of the test image, which stores them. It reports
// when the first ones are stored.
func writeUntilKilled(folder string) {
	content := newContent(150)
	random := rand.New(rand.NewChaCha8([32]byte(testkit.Bytes(32))))
	for first := true; ; first = false {
		s, err := hostdisk.Open(newConfig(folder, newSource(content)))
		if err != nil {
			panic(err)
		}
		d, err := s.OpenImage(context.Background(), imageID)
		if err != nil {
			panic(err)
		}
		for range 5 {
			if _, err := d.ReadAt(context.Background(), make([]byte, 1), random.Int64N(d.Size()/2)); err != nil {
				panic(err)
			}
		}
		if err := s.Close(); err != nil {
			panic(err)
		}
		if first {
			_, _ = os.Stdout.WriteString("ready")
		}
	}
}

func TestKilledProcessLeavesOnlyCorrectBlocks(t *testing.T) {
	random := testkit.Rand(t)
	content := newContent(150)
	folder := t.TempDir()
	for range 5 {
		c := exec.Command(os.Args[0])
		c.Env = append(os.Environ(), "HOSTDISK_TEST_WRITER="+folder, fmt.Sprint("TEST_SEED=", 1+random.Int64()))
		c.Stderr = os.Stderr
		out, err := c.StdoutPipe()
		testkit.Must(t, err)
		testkit.Must(t, c.Start())
		_, err = out.Read(make([]byte, 1))
		testkit.Must(t, err)
		time.Sleep(time.Duration(random.Int64N(int64(5 * time.Millisecond))))
		testkit.Must(t, c.Process.Kill())
		_ = c.Wait() // reports the signal
	}
	source := newSource(content)
	_, d := openDisk(t, folder, source)
	checkRead(t, d, content, 0, len(content))
	if n := len(countRequested(source)); n == 0 || n > 149 {
		t.Errorf("%d of 150 blocks were requested", n)
	}
}

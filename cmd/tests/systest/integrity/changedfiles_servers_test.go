//go:build servers

package integrity

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/faulttest"
	"glimpse/cmd/tests/systest/nodetest"
)

// sentImage is an image that a node sends from its files: it fits neither into the memory cache nor into a socket.
type sentImage struct {
	t    *testing.T
	node *testenv.Node
	disk testenv.LoopDisk
	id   string
	data []byte
}

// forEachPlace runs a test with an image in the node's own folder, and with one in its disk cache.
func forEachPlace(t *testing.T, test func(*testing.T, sentImage)) {
	for place, keys := range map[string][]string{
		"own folder": {"stores.main.path=DIR/images"},
		"disk cache": {"stores.main.cache=on", "cache.disk.path=DIR/cache", "cache.disk.size=1GiB"},
	} {
		t.Run(place, func(t *testing.T) {
			size := 2*(lastSysctl(t, "tcp_rmem")+lastSysctl(t, "tcp_wmem")) + 48<<20
			m := sentImage{t: t, disk: testenv.NewLoopDisk(t, 3*size+256<<20), data: testkit.DataBytes(t, int(size))}
			sets := []string{"cache.memory.size=16MiB"}
			for _, key := range keys {
				sets = append(sets, strings.Replace(key, "DIR", m.disk.Dir, 1))
			}
			m.node = testenv.Glimpse(t, sets...)
			a, file := nodetest.On(t, m.node.API), filepath.Join(t.TempDir(), "data")
			testkit.Must(t, os.WriteFile(file, m.data, 0o600))
			m.id = a.Create("sent", "raw")
			a.Upload(m.id, file)
			testkit.WaitUntil(t, "the files have the whole image", func() bool {
				testkit.Must(t, m.download(0, func() {}))
				var stored int64
				m.forEachFile(func(_ string, info fs.FileInfo) error { stored += info.Size(); return nil })
				return stored >= size
			})
			test(t, m)
		})
	}
}

func lastSysctl(t *testing.T, name string) int64 {
	text, err := os.ReadFile("/proc/sys/net/ipv4/" + name)
	testkit.Must(t, err)
	n, err := strconv.ParseInt(strings.Fields(string(text))[2], 10, 64)
	testkit.Must(t, err)
	return n
}

// download calls meanwhile after the given number of bytes. A clean end with wrong bytes fails the test.
func (m sentImage) download(after int, meanwhile func()) error {
	resp := nodetest.On(m.t, m.node.API).Do(http.MethodGet, "/v2/images/"+m.id+"/file", nil)
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return errors.New(resp.Status)
	}
	got := make([]byte, len(m.data))
	_, err := io.ReadFull(resp.Body, got[:after])
	if err == nil {
		meanwhile()
		_, err = io.ReadFull(resp.Body, got[after:])
	}
	if err == nil && !bytes.Equal(got, m.data) {
		m.t.Fatalf("a download has ended cleanly with wrong bytes, after a change at %d", after)
	}
	return err
}

// forEachFile calls change for each file with data of the image.
func (m sentImage) forEachFile(change func(path string, info fs.FileInfo) error) {
	testkit.Must(m.t, filepath.Walk(m.disk.Dir, func(path string, info fs.FileInfo, err error) error {
		if err == nil && info.Mode().IsRegular() && info.Size() > 1<<20 {
			err = change(path, info)
		}
		if errors.Is(err, fs.ErrNotExist) { // the node has removed a damaged file
			return nil
		}
		return err
	}))
}

// flipBlocks changes one bit in each block, and keeps the times of modification. A second call restores the data.
func (m sentImage) flipBlocks() {
	m.forEachFile(func(path string, info fs.FileInfo) (err error) {
		for at := int64(4096); at < info.Size()-4096 && err == nil; at += 256 << 10 {
			err = faulttest.FlipBit(path, at, 1)
		}
		return errors.Join(err, os.Chtimes(path, time.Time{}, info.ModTime()))
	})
}

// fillQueues gives the node time to fill the socket of a paused client. Without it, a test only finds less.
func fillQueues() { time.Sleep(500 * time.Millisecond) }

func TestOverwrittenFileGivesNoCleanResponse(t *testing.T) {
	t.Parallel()
	for _, left := range []int{12 << 20, 60 << 20} {
		forEachPlace(t, func(_ *testing.T, m sentImage) {
			_ = m.download(len(m.data)-left, func() { // a cut is right
				fillQueues()
				m.flipBlocks()
			})
		})
	}
}

func TestFlippedBitOnDiskIsNotSent(t *testing.T) {
	t.Parallel()
	forEachPlace(t, func(t *testing.T, m sentImage) {
		m.disk.FlipBit(t, m.data[21<<20:][:64])
		m.forEachFile(func(path string, _ fs.FileInfo) error { // another program loads the wrong page
			f, err := os.Open(path)
			if err != nil {
				return err
			}
			defer f.Close()
			testkit.Must(t, unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED))
			_, err = io.Copy(io.Discard, f)
			return err
		})
		err := m.download(0, func() {})
		if err != nil && strings.HasSuffix(t.Name(), "cache") {
			t.Errorf("the store has not replaced the chunk: %v", err)
		}
	})
}

func TestDownloadOutlastsHarmlessChangesOfItsFiles(t *testing.T) {
	t.Parallel()
	forEachPlace(t, func(t *testing.T, m sentImage) {
		testkit.Must(t, m.download(20<<20, func() {
			fillQueues()
			m.forEachFile(func(path string, _ fs.FileInfo) error {
				f, err := os.OpenFile(path, os.O_WRONLY, 0) // as a defragmenter does
				if err != nil {
					return err
				}
				return errors.Join(f.Chmod(0o644), f.Close())
			})
			testenv.Run(t, nil, testenv.Binary(t), append([]string{"cache", "remove", m.id}, m.node.Args()...)...)
			testkit.WaitUntil(t, "the disk cache is empty", func() bool {
				chunks, err := filepath.Glob(m.disk.Dir + "/cache/*/*/*-*-*")
				return err == nil && len(chunks) == 0
			})
		}))
	})
}

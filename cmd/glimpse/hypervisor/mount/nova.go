package mount

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"os"
	"path"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"glimpse/registry/base/osloconfig"

	"golang.org/x/sys/unix"
)

// storageUserLife is the time for which Nova counts a host as a user of a folder of instances.
const storageUserLife = 24 * time.Hour

// novaHost decides from Nova's files whether a new disk helps on this host. It reads them for each decision, because
// an operator changes them while the mount runs.
type novaHost struct {
	config string // path of nova.conf; "" if it is unknown
	root   int    // the folder below the mount
	log    *slog.Logger

	mu   sync.Mutex
	last verdict
}

// verdict is the result of a look at Nova's files. Each field is a sentence for the log, or "".
type verdict struct {
	bySetting, bySharing string // why Nova must download new images
	advice               string
	unreadable           string
}

// wants reports whether Nova may find a disk that this host has not offered yet. A nil novaHost wants all disks.
func (n *novaHost) wants(sha1 string) bool {
	return n == nil || n.check() || hasRawGuest(link(n.root)+"/..", sha1)
}

// check reports whether new disks help, and logs each change of the reason.
func (n *novaHost) check() bool {
	v := readVerdict(n.config)
	if isShared(n.root) {
		v.bySharing = "several hosts share the folder, as its neighbour compute_nodes shows"
	}
	n.mu.Lock()
	old := n.last
	if v.unreadable != "" { // somebody may be editing the file
		v.bySetting, v.advice = old.bySetting, old.advice
	}
	n.last = v
	n.mu.Unlock()
	if v.unreadable != "" && v.unreadable != old.unreadable {
		n.log.Warn("Nova's configuration can't be read, so its last known settings count", "error", v.unreadable)
	}
	if v.advice != "" && v.advice != old.advice {
		n.log.Warn("Nova does not reserve space for the images", "reason", v.advice)
	}
	switch reason := v.obstacle(); {
	case reason == old.obstacle():
	case reason != "":
		n.log.Warn("no new images are offered, so Nova works as without the mount", "reason", reason)
	default:
		n.log.Info("new images are offered again")
	}
	return v.obstacle() == ""
}

func (v verdict) obstacle() string { return cmp.Or(v.bySetting, v.bySharing) }

// readVerdict reads the settings that matter. Nova does not start with an invalid value, so such a value is ignored.
func readVerdict(config string) (v verdict) {
	s, err := readComputeConfig(config)
	if err != nil {
		return verdict{unreadable: err.Error()}
	}
	is := func(section, option string, want bool) bool {
		value, _ := s.Get(section, option)
		b, err := value.Bool()
		return err == nil && b == want
	}
	switch imagesType, _ := s.Get("libvirt", "images_type"); {
	case imagesType.Text == "rbd":
		v.bySetting = "with [libvirt] images_type = rbd, Nova would copy each image into Ceph instead of cloning it"
	//mutate:false TestNewDisksAreOfferedOnlyWhereTheyHelp
	case is("glance", "verify_glance_signatures", true):
		v.bySetting = "with [glance] verify_glance_signatures, Nova would no longer refuse images without a signature"
	case is("DEFAULT", "force_raw_images", false):
		v.bySetting = "with force_raw_images = false, a guest that moves would find another format of its image"
	case is("workarounds", "reserve_disk_resource_for_image_cache", true):
		reserved, _ := s.Get("DEFAULT", "reserved_host_disk_mb")
		if mb, _ := reserved.Int(); mb == 0 {
			v.advice = "reserve_disk_resource_for_image_cache does not count them; set reserved_host_disk_mb"
		}
	}
	return v
}

// readComputeConfig reads the files that exist among those of nova-compute. Debian and Ubuntu keep the settings of
// the hypervisor in nova-compute.conf.
func readComputeConfig(config string) (*osloconfig.Settings, error) {
	var files, dirs []string
	if config != "" {
		compute := filepath.Join(filepath.Dir(config), "nova-compute.conf")
		for _, file := range slices.Compact([]string{config, compute}) {
			if _, err := os.Stat(file); !errors.Is(err, os.ErrNotExist) {
				files = append(files, file)
			}
			_, more := osloconfig.FindFiles(file)
			dirs = append(dirs, more...)
		}
	}
	return osloconfig.Read(files, dirs)
}

// isShared reports whether several hosts use the folder. Nova's cache manager notes each host in the folder of the
// instances. An image cache on another file system is not shared with that folder.
func isShared(root int) bool {
	var folder, parent unix.Stat_t
	if unix.Fstat(root, &folder) != nil || unix.Fstatat(root, "..", &parent, 0) != nil || folder.Dev != parent.Dev {
		return false
	}
	var lastUse map[string]float64
	if json.Unmarshal(readStart(link(root)+"/../compute_nodes", 1<<20), &lastUse) != nil {
		return false
	}
	hosts := 0
	for _, seconds := range lastUse {
		if time.Since(time.Unix(int64(seconds), 0)) < storageUserLife {
			hosts++
		}
	}
	return hosts > 1
}

// hasRawGuest reports whether a guest on this host has the disk as a raw backing file. The guest has come from a host
// that has offered the disk. The file that Nova downloads instead can have another format.
func hasRawGuest(instances, sha1 string) bool {
	const rawBacking = "\xe2\x79\x2a\xca\x00\x00\x00\x03raw" // the extension of the qcow2 header
	folders, _ := os.ReadDir(instances)
	return slices.ContainsFunc(folders, func(folder os.DirEntry) bool {
		if !guestFolder.MatchString(folder.Name()) {
			return false
		}
		file := instances + "/" + folder.Name() + "/disk"
		name, _ := readBackingFile(file)
		//mutate:replace TestGuestThatArrivesGetsItsRawDisk []byte(rawBacking) => []byte(rawBacking[:0])
		return path.Base(name) == sha1 && bytes.Contains(readStart(file, 4<<10), []byte(rawBacking))
	})
}

// readStart returns the first bytes of a file, as far as they can be read.
func readStart(file string, n int64) []byte {
	r, err := os.Open(file)
	if err != nil {
		return nil
	}
	defer r.Close()
	b, _ := io.ReadAll(io.LimitReader(r, n))
	return b
}

package main

import (
	"bytes"
	"cmp"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"time"

	"glimpse/bench/testenv"
)

// objectOf returns the path of an image's object in the bucket.
func (s *slowStore) objectOf(id string) string {
	files, err := filepath.Glob(filepath.Join(s.folder, id+"*"))
	if err != nil || len(files) != 1 {
		s.Fatalf("the objects of the image %s: %q, %v", id, files, err)
	}
	return "/" + filepath.Base(files[0])
}

func runTransferCopy(l *workload) error {
	l.size = l.size * 13 / 32 // rclone sends files of up to 200 MiB in one request
	l.describe(fmt.Sprintf("An image of %d MiB is copied from a folder into an S3 server that %v. rclone has its "+
		"default number of requests, and checks nothing.", l.size>>20, slowRequests))
	s, file := l.startSlowS3(slowRequests), l.newImageFile(l.size)
	env := []string{"RCLONE_CONFIG=/dev/null", "RCLONE_S3_PROVIDER=Other"}
	names := map[string]string{"endpoint": "ENDPOINT", "access_key": "ACCESS_KEY_ID", "secret_key": "SECRET_ACCESS_KEY"}
	for _, key := range s.keys {
		name, value, _ := strings.Cut(key, "=")
		if names[name] != "" {
			env = append(env, "RCLONE_S3_"+names[name]+"="+value)
		}
	}
	peer := secondsOf(func() {
		testenv.Run(l, env, testenv.CachedFile(l, "s3/bin/rclone"), "copyto", "--s3-no-check-bucket", "--s3-no-head",
			"--ignore-checksum", "--no-check-dest", file, ":s3:images/peer")
	})
	l.reportPeer("rclone", peer, "s")
	g := s.newStoreNode("stores.main.type=file", "stores.main.path="+l.TempDir())
	g.sets = append(g.sets, "default_store=main")
	l.check(g.restart(l.ctx))
	first, second := l.uploadFile(g, file), l.uploadFile(g, file)
	l.check(g.restartCold(l.ctx))
	l.reportBeside("copy-image", secondsOf(func() { s.copyImage(g, first, "slow") }), "s", peer, 0.8)
	l.check(g.request(l.ctx, http.MethodDelete, "/v2/stores/slow/"+first, "")) // fails if the import has failed
	l.reportBeside("store copy", l.timeCommand(g.arguments("store", "copy", "--to", "slow", second)...), "s", peer, 0.8)
	return nil
}

func runTransferVerify(l *workload) error {
	l.size /= 2
	l.describe(fmt.Sprintf("An image of %d MiB is read from an S3 server that %v.", l.size>>20, slowRequests))
	s := l.startSlowS3(slowRequests)
	g, id := s.startNodeWithImage()
	object, n := s.objectOf(id), l.size/plainClients
	peer := l.timePlainClients("4 ranges at once", plainClients, func(i int) error {
		part := fmt.Sprintf("bytes=%d-%d", int64(i)*n, int64(i+1)*n-1)
		return s.sendWith(http.Header{"Range": {part}}, http.MethodGet, object, http.NoBody, 0)
	})
	l.reportBeside("store verify", l.timeCommand(g.arguments("store", "verify", "slow")...), "s", peer, 0.8)
	return nil
}

func runTransferMany(l *workload) error {
	const images, size = 16, 3 << 19
	speed := storeSpeed{100 * time.Millisecond, slowRequests.each, unlimited}
	l.describe(fmt.Sprintf("%d images of 1.5 MiB are verified, copied and moved in an S3 server that %v. To move an "+
		"image, the plain clients read it, write it, read the copy, and delete an object.", images, speed))
	s, file := l.startSlowS3(speed), l.newImageFile(size)
	g := s.newStoreNode()
	for _, store := range []string{"two", "three"} {
		l.check(s.send(http.MethodPut, "-"+store, http.NoBody, 0))
		for _, key := range append(s.keys, "bucket=images-"+store) {
			g.sets = append(g.sets, "stores."+store+"."+key)
		}
	}
	l.check(g.restart(l.ctx))
	var objects []string
	for range images {
		objects = append(objects, s.objectOf(l.uploadFile(g, file)))
	}
	own := func(method string, i int) error { return s.send(method, fmt.Sprint("/peer", i), http.NoBody, 0) }
	read := func(i int) error { return s.send(http.MethodGet, objects[i], http.NoBody, 0) }
	write := func(i int) error {
		return s.send(http.MethodPut, fmt.Sprint("/peer", i), bytes.NewReader(make([]byte, size)), size)
	}
	compare := func(name, command string, goal float64, job func(int) error) {
		peer := l.timePlainClients(name+", 4 plain clients", images, job)
		l.reportBeside(name, l.timeCommand(g.arguments(strings.Fields(command)...)...), "s", peer, goal)
	}
	compare("verify", "store verify slow", 0.8, read)
	compare("copy", "store copy --all --to two", 1, func(i int) error { return cmp.Or(read(i), write(i)) })
	compare("move", "store copy --all --from slow --to three --move", 2, func(i int) error {
		return cmp.Or(read(i), write(i), own(http.MethodGet, i), own(http.MethodDelete, i))
	})
	return nil
}

func runTransferSwift(l *workload) error {
	l.size /= 2
	l.describe(fmt.Sprintf("A client uploads %d MiB through a new node to a Swift that %v. The control writes the "+
		"same data with %d requests at once.", l.size>>20, slowRequests, controlRequests))
	l.explainMisses("The node sends its 11 segments in two turns, because it widens an upload only after it has " +
		"measured the store. Further requests mark the upload and check the name, and the control sends none of these.")
	s, file := l.startSlowSwift(slowRequests), l.newImageFile(l.size)
	writes, _ := s.measureControl(file)
	peer, g := float64(l.size)/1e6/writes, s.newStoreNode()
	l.reportPeer("control", peer, "s")
	l.check(g.restart(l.ctx))
	l.reportBeside("upload", secondsOf(func() { l.uploadFile(g, file) }), "s", peer, 3)
	return nil
}

package node

import (
	"context"

	"glimpse/cachestore/chunk"
	"glimpse/cluster/transport"
	"glimpse/proxy/reports/tally"
	"glimpse/proxy/sending/compression"

	"github.com/prometheus/client_golang/prometheus"
)

// compressedDownloads is empty until openCompression.
type compressedDownloads struct {
	*compression.Service
	tally *tally.Tally // why downloads were not compressed
}

// openCompression creates the service for compressed downloads. glimpse replicate needs it on every node.
func (n *Node) openCompression() (err error) {
	count := func(name, help string, value func() int64) {
		opts := prometheus.CounterOpts{Name: name, Help: help}
		n.metrics.reg.MustRegister(prometheus.NewCounterFunc(opts, func() float64 { return float64(value()) }))
	}
	count("glimpse_compression_saved_bytes_total", "Bytes that clients did not have to receive because of compression.",
		func() int64 { return n.compression.Stats().Saved })
	count("glimpse_compression_input_bytes_total", "Bytes of the chunks that this node has compressed.",
		func() int64 { return n.compression.Stats().Compressed })
	n.compression.tally = tally.New(compression.Reasons...)
	n.compression.Service, err = compression.New(compression.Config{
		Settings: n.config.API.Settings, Cache: n.reads, Geometry: n.settings.Geometry, Tally: n.compression.tally,
		Downloads: func() int { return n.proxy.ActiveDownloads() },
	})
	if err == nil {
		n.onClose(func(context.Context) error { n.compression.Close(); return nil })
	}
	return err
}

// openUploads creates the list of compressed uploads, which the other nodes can ask.
func (n *Node) openUploads() *compression.Uploads {
	if n.cluster == nil {
		return nil
	}
	uploads := compression.NewUploads(n.id, uploadPeers{n.cluster})
	n.cluster.handle(transport.CallProgress, uploads.Answer)
	return uploads
}

type uploadPeers struct{ *clusterNode }

func (p uploadPeers) Ask(ctx context.Context, node string, question []byte) ([]byte, error) {
	return p.ask(ctx, node, transport.CallProgress, question)
}

// OpenResident reads data that the cache has or is fetching.
func (c clientCache) OpenResident(ctx context.Context, o chunk.Object, off, n int64, mayJoin func(int) bool) (chunk.Stream, error) {
	return c.client.OpenResident(ctx, o, off, n, mayJoin)
}

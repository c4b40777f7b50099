package status

import (
	"cmp"
	"slices"
	"strings"
)

const (
	maxClients = 5   // of a Transfer
	maxName    = 128 // bytes of the name or the id of a user or a project
	// The node can't see the data that waits in the buffers of clients and load balancers. That is a small part of
	// minPredicted bytes.
	minPredicted = 64 << 20
)

// Transfer describes the running uploads or downloads of an image. Its bytes and its rate are sums.
type Transfer struct {
	Image string   `json:"image"` // id
	Name  string   `json:"name,omitempty"`
	Kind  string   `json:"kind"`
	Count int      `json:"count"`
	Done  int64    `json:"done_bytes"`
	Size  int64    `json:"size_bytes"` // -1: unknown
	Rate  int64    `json:"bytes_per_second"`
	Age   int64    `json:"seconds"` // since the start of the longest one
	Nodes []string `json:"nodes,omitempty"`
	// Clients are those that have begun first. Nodes of the last release name none.
	Clients []Client `json:"clients,omitempty"`
}

// Kinds of transfers. The progress of a partial download is unknown: clients such as glimpse pull request many parts.
const (
	Upload          = "upload"
	Download        = "download"
	PartialDownload = "partial download"
)

// Client describes one transfer, or all parts that one client downloads from one node.
type Client struct {
	Node        string `json:"node,omitempty"`
	Address     string `json:"address,omitempty"`
	User        string `json:"user,omitempty"` // id
	UserName    string `json:"user_name,omitempty"`
	Project     string `json:"project,omitempty"` // id
	ProjectName string `json:"project_name,omitempty"`
	Count       int    `json:"count"`
	Done        int64  `json:"done_bytes"`
	Size        int64  `json:"size_bytes"`       // -1: unknown
	Rate        int64  `json:"bytes_per_second"` // in the last seconds
	Age         int64  `json:"seconds"`
	Idle        int64  `json:"idle_seconds,omitempty"` // the length of an unusual pause
	Left        int64  `json:"seconds_left,omitempty"` // at this rate; 0: unknown
}

// NewTransfer describes a single transfer. It sets Count and Left of the client.
func NewTransfer(image, name, kind string, c Client) Transfer {
	t := Transfer{Image: image, Name: name, Kind: kind, Count: 1, Done: c.Done, Size: c.Size, Rate: c.Rate, Age: c.Age}
	for _, text := range []*string{&c.User, &c.UserName, &c.Project, &c.ProjectName} {
		*text = shorten(*text, maxName)
	}
	if c.Count = 1; kind == PartialDownload {
		c.Size = -1
	}
	if rest := c.Size - c.Done; c.Rate > 0 && (rest >= minPredicted || rest > 0 && kind == Upload) {
		c.Left = (rest + c.Rate - 1) / c.Rate
	}
	t.Clients = []Client{c}
	return t
}

// onNode returns a copy that names its node.
func (t Transfer) onNode(name string) Transfer {
	t.Nodes, t.Clients = []string{name}, slices.Clone(t.Clients)
	for i := range t.Clients {
		t.Clients[i].Node = name
	}
	return t
}

// groupTransfers adds up the transfers with the same image and kind. The longest come first.
func groupTransfers(single []Transfer) []Transfer {
	all := []Transfer{}
	index := map[[2]string]int{}
	for _, t := range single {
		key := [2]string{t.Image, t.Kind}
		if i, ok := index[key]; ok {
			all[i].add(t)
			continue
		}
		index[key], t.Clients = len(all), slices.Clone(t.Clients)
		all = append(all, t)
	}
	for i := range all {
		all[i].limitClients()
	}
	slices.SortStableFunc(all, func(a, b Transfer) int {
		return cmp.Or(cmp.Compare(b.Age, a.Age), strings.Compare(a.Image, b.Image))
	})
	return all
}

func (t *Transfer) add(o Transfer) {
	t.Count, t.Done, t.Rate, t.Age = t.Count+o.Count, t.Done+o.Done, t.Rate+o.Rate, max(t.Age, o.Age)
	t.Nodes, t.Clients = append(t.Nodes, o.Nodes...), append(t.Clients, o.Clients...)
	if t.Size < 0 || o.Size < 0 {
		t.Size = -1
	} else {
		t.Size += o.Size
	}
}

// limitClients joins the parts of each client, and keeps the first clients.
func (t *Transfer) limitClients() {
	slices.SortFunc(t.Clients, func(a, b Client) int {
		return cmp.Or(cmp.Compare(b.Age, a.Age), strings.Compare(a.Address, b.Address), cmp.Compare(b.Done, a.Done))
	})
	var kept []Client
	for _, c := range t.Clients {
		i := slices.IndexFunc(kept, func(k Client) bool {
			return k.Node == c.Node && k.Address == c.Address && k.User == c.User && k.Project == c.Project
		})
		if i >= 0 && t.Kind == PartialDownload {
			k := &kept[i]
			k.Count, k.Done, k.Rate, k.Idle = k.Count+c.Count, k.Done+c.Done, k.Rate+c.Rate, min(k.Idle, c.Idle)
		} else if len(kept) < maxClients {
			kept = append(kept, c)
		}
	}
	t.Clients = kept
}

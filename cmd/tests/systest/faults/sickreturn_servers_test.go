//go:build servers

package faults

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/registry/periodic"
)

// checkReturn waits until the nodes use the repaired part.
func (c *sickCluster) checkReturn() {
	ctx, token := c.t.Context(), c.newToken()
	for _, n := range c.sick {
		c.eventually("an upload through "+n.Name+" succeeds again", func() error {
			_, err := n.Upload(ctx, token, c.uploadStore(), testkit.DataBytes(c.t, smallImageSize))
			return err
		})
	}
	c.eventually("the status has no problem", func() error {
		c.repeatUnexplainedDownloads(token)
		c.repeatRareServices()
		return c.statusIsClean()
	})
	c.eventually("the nodes use the part again", func() error {
		images, err := c.evictSmallImages()
		if err != nil {
			return err
		}
		before := c.measureUse()
		for i, image := range images {
			if err := c.nodes[i%len(c.nodes)].Download(ctx, token, image); err != nil {
				return err
			}
		}
		for i, use := range c.measureUse() {
			if use <= before[i] {
				return fmt.Errorf("%s does not use it", c.sick[i].Name)
			}
		}
		return nil
	})
	// The interrupted reads must not have left wrong data in the caches.
	c.eventually("a node keeps a copy again", func() error {
		err := c.sick[0].Download(ctx, token, c.images.running)
		if c.losesCopies() && isClearFailure(err) {
			return err // each node pauses for some seconds after a failed copy
		}
		c.expectSuccess("download after the fault", c.sick[0], err)
		return nil
	})
}

// repeatUnexplainedDownloads helps a node that has not named the fault before its end. On such a node, failures count until the same
// downloads succeed. The other nodes must recover by themselves.
func (c *sickCluster) repeatUnexplainedDownloads(token string) {
	status, _ := c.readStatus() // the caller tries again
	isUnnamed := func(node string) bool { return !slices.Contains(c.named, node) }
	for _, p := range status.Problems {
		if strings.Contains(p.Text, "glimpse transfers") && slices.ContainsFunc(p.Nodes, isUnnamed) {
			var requests sync.WaitGroup
			c.checkDownloads(&requests, "repeated download", token, c.images.first)
			c.checkDownloads(&requests, "repeated download", token, c.images.later)
			c.checkLargeDownloads(&requests, token)
			requests.Wait()
		}
	}
}

// repeatRareServices follows the remedy of the status for a service that has met the fault by chance.
// The next run of such a service is minutes away. The frequent services must recover by themselves.
func (c *sickCluster) repeatRareServices() {
	for _, n := range c.nodes {
		var services []periodic.Status
		body, err := n.askOps("/services")
		if err != nil || json.Unmarshal(body, &services) != nil {
			continue // the caller tries again
		}
		for _, s := range services {
			if s.Error != "" && time.Until(s.NextRun) > time.Minute {
				_, err := testenv.TryRun(c.t, nil, n.Binary(), append([]string{"service", "run", s.Name}, n.Args()...)...)
				c.t.Logf("%s has repeated the service %s: %v", n.Name, s.Name, err)
			}
		}
	}
}

func (c *sickCluster) measureUse() (use []float64) {
	for _, n := range c.sick {
		if c.part.use != nil {
			use = append(use, c.part.use(n))
		}
	}
	return use
}

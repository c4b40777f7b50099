package adopt

import (
	"fmt"
	"path/filepath"
	"slices"

	"glimpse/cmd/glimpse/config"
	"glimpse/registry/base/osloconfig"
)

const (
	delayKey     = "api.delayed_delete"
	scrubTimeKey = "api.scrub_time"
)

// keepDeletedImages ensures that a node deletes no data sooner than the cloud did, unless the operator has set these
// two keys. converted is the document before the operator's keys: Helm replaces the whole section api.
func (c *converter) keepDeletedImages(converted document) {
	isChosen := func(key string) bool {
		_, isConverted := c.document.converted(key)
		return !isConverted && c.document.find(key) != nil
	}
	for _, key := range []string{delayKey, scrubTimeKey} {
		//mutate:false TestNodeDeletesNoSoonerThanScrubber
		if i := converted.index(key); i >= 0 && c.document.find(key) == nil {
			c.document.keys = append(c.document.keys, converted.keys[i])
		}
	}
	if !c.delaysDeletes() && !isChosen(delayKey) && c.isStartUnknown && c.otherStart != nil {
		//mutate:false TestNodeDeletesNoSoonerThanScrubber
		if v, _ := c.otherStart.Get("DEFAULT", "delayed_delete"); isTrue(v) {
			c.set(delayKey, true, v)
			c.Report.add(Action, v.Name, "the files disagree, so the node keeps deleted images: set "+delayKey)
		}
	}
	if c.delaysDeletes() && !isChosen(scrubTimeKey) {
		c.chooseScrubTime()
	}
}

func (c *converter) delaysDeletes() (is bool) {
	n := c.document.find(delayKey)
	return n != nil && n.Decode(&is) == nil && is
}

func isTrue(v osloconfig.Value) bool {
	is, err := v.Bool()
	return err == nil && is
}

// scrubberValues returns the value of an option from each file: the command line of the scrubber is unknown.
func (c *converter) scrubberValues(option string) (values []osloconfig.Value) {
	for _, s := range []*osloconfig.Settings{c.Settings, c.otherStart, c.scrubber} {
		if s != nil {
			values = append(values, s.InEachFile("DEFAULT", option)...)
		}
	}
	return slices.DeleteFunc(values, func(v osloconfig.Value) bool { return v.Text == "" })
}

// chooseScrubTime raises the converted time to the longest one, and in doubt to the maximum of the key.
func (c *converter) chooseScrubTime() {
	var from osloconfig.Value
	longest, limit, doubt := int64(-1), int64(config.MaxScrubTime.Seconds()), ""
	for _, v := range c.scrubberValues("scrub_time") {
		if n, err := v.Int(); err != nil || n < 0 {
			doubt = "the value in " + placeOf(v) + " is no number of seconds"
		} else if n > longest {
			longest, from = n, v
		}
	}
	daemon := c.scrubberValues("daemon")
	isDaemon := len(daemon) > 0 && !slices.ContainsFunc(daemon, func(v osloconfig.Value) bool { return !isTrue(v) })
	v, _ := c.Get("DEFAULT", "scrub_time")
	own, _ := v.Int()
	switch {
	case own > limit: // a node refuses this value, and so deletes nothing
		return
	case c.scrubberErr != nil:
		doubt = "a file of glance-scrubber is unreadable (" + c.scrubberErr.Error() + ")"
	case longest > limit:
		doubt = "the time in " + placeOf(from) + " is longer than Glimpse allows"
	case longest < 0 && !isDaemon && doubt == "":
		doubt = "no file has a time, so deleted images have stayed until somebody ran glance-scrubber"
	}
	name := osloconfig.Name{Section: "DEFAULT", Option: "scrub_time"}
	//mutate:false TestNodeDeletesNoSoonerThanScrubber
	if doubt != "" {
		c.document.set(scrubTimeKey, fmt.Sprint(limit/3600, "h"), "the maximum: enter the real time of your cloud")
		c.Report.add(Action, name, doubt+". The node keeps deleted images for the maximum of 366 days: set "+
			scrubTimeKey+" to the real time")
	} else if longest > own {
		c.document.set(scrubTimeKey, fmt.Sprint(longest, "s"), name.String()+" in "+placeOf(from))
		c.Report.add(Check, name, "the node uses the longest time of all files, which is in "+placeOf(from))
	}
}

// placeOf returns the name of the file or variable that has a value.
func placeOf(v osloconfig.Value) string {
	if v.File == "" {
		return v.Name.Variable()
	}
	return filepath.Base(v.File)
}

package commands

import (
	"context"
	"maps"
	"net/url"
	"regexp"
	"slices"
	"time"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/cmd/glimpse/config"
	"glimpse/proxy/access/policy"
	"glimpse/registry/image"

	"github.com/alecthomas/kong"
)

// completionTimeout limits the time for which the Tab key waits for the Image API.
const completionTimeout = 3 * time.Second

// plainWord matches words that need no quotes. bash inserts suggestions unquoted, and other users choose the names of images.
var plainWord = regexp.MustCompile(`^[\pL\pN][\pL\pN._+-]*$`)

// values returns the possible values of an argument or a flag. After an error, there are none.
func (l typedLine) values(ctx context.Context, v *kong.Value) []string {
	if v.Enum != "" {
		return v.EnumSlice()
	}
	switch v.Tag.Get("suggest") {
	case "rules":
		return slices.Sorted(maps.Keys(policy.Defaults()))
	case "services":
		return config.ServiceNames()
	case "clouds":
		return imageapi.CloudNames()
	}
	onNode, onAPI := findFlag(l.command, "--config") != nil, findFlag(l.command, "--endpoint") != nil
	switch name := v.Name; {
	case name == "visibility":
		return []string{"private", "shared", "community", "public"}
	case name == "disk-format":
		return image.DefaultLimits().DiskFormats
	case name == "container-format":
		return image.DefaultLimits().ContainerFormats
	case name == "os-interface":
		return []string{"public", "internal", "admin"}
	case name == "as":
		return []string{"admin", "member", "reader", "service"}
	case name == "set":
		var keys []string
		for _, key := range new(config.Config).Keys() {
			keys = append(keys, key+"=")
		}
		return keys
	case onNode && slices.Contains([]string{"store", "stores", "from", "to"}, name):
		c, _ := configFlags{Config: l.flags["config"]}.load()
		return slices.Sorted(maps.Keys(c.Stores))
	case onAPI && name == "image":
		return l.imageNames(ctx)
	}
	return nil
}

func (l typedLine) imageNames(ctx context.Context) (names []string) {
	ctx, cancel := context.WithTimeout(ctx, completionTimeout)
	defer cancel()
	login := loginFlags{
		OSCloud: l.flags["os-cloud"], OSRegionName: l.flags["os-region-name"], OSInterface: l.flags["os-interface"],
		Endpoint: l.flags["endpoint"],
	}
	s, err := apiFlags{loginFlags: login, Quiet: true}.openSession(ctx)
	if err != nil {
		return nil
	}
	defer s.Close()
	list, _ := s.ListImages(ctx, url.Values{})
	for _, m := range list {
		//mutate:true TestCompletionOffersOnlyPlainNamesOfImages
		if plainWord.MatchString(m.Text("name")) {
			names = append(names, m.Text("name"))
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

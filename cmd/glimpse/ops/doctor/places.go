package doctor

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"glimpse/backends"
	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/glimpse/ops/diagnosis"
	"glimpse/proxy/services/consistency"
)

// checkPlaces finds the images that this node can't serve. Hypervisors and edge nodes read through other nodes.
func checkPlaces(
	ctx context.Context, c config.Config, survey func(context.Context) (consistency.Places, error), r *Report,
) {
	if c.Node.Role == "client" || c.Cluster.Edge {
		return
	}
	if len(r.Findings)+len(r.NotTested) == 0 {
		r.Pass("the database") // Check adds its name only to an empty report
	}
	places, err := survey(ctx)
	if err != nil {
		r.Skip(fmt.Sprintf("whether the stores have the places of all images (%v); glimpse db check tests each image", err))
		return
	}
	r.Pass(describeSurvey(places))
	const maxListed = 20 // the report must fit into one answer
	if more := len(places.Closed) - maxListed; more > 0 {
		r.Skip(fmt.Sprintf("%d further places with unavailable images; glimpse db check lists the images", more))
	}
	for _, p := range places.Closed[:min(len(places.Closed), maxListed)] {
		switch {
		case p.IsEncrypted():
			if !slices.ContainsFunc(r.Findings, func(f diagnosis.Problem) bool { return f.Subject == encryptionKey }) {
				r.Find(SettingDoubtful, encryptionKey, p.Cause(), p.Remedy)
			}
		case p.Store == nil:
			r.Find(StoreMissing, p.StoreID, p.Cause(), p.Remedy)
		case p.Store.Unshared && c.IsClustered() && (p.Missing == "" || tryOpen(ctx, p.Missing, p.Missing) != nil):
			// The files can be on another node.
		case p.Missing != "" || errors.Is(p.Err, backends.ErrUnnamedPlace):
			r.Find(PlaceUnnamed, p.StoreID, p.Cause(), p.Remedy)
		default: // the test of the store finds its faults, and db check finds lost images
			r.Note(p.Cause() + ": " + p.Remedy)
		}
	}
}

func describeSurvey(p consistency.Places) string {
	text := fmt.Sprintf("the stores of all locations (%d), and one image in each place", p.Locations)
	if p.OfUsers > 0 {
		text += fmt.Sprintf("; locations of users were only counted (%d)", p.OfUsers)
	}
	if p.Omitted > 0 {
		text += fmt.Sprintf("; there are too many places, so some locations were only counted (%d)", p.Omitted)
	}
	return text
}

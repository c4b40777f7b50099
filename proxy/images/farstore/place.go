package farstore

import (
	"context"
	"errors"
	"strings"

	"glimpse/backends"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
)

// place is a location in the form in which it travels.
type place struct {
	URL      []byte `json:"url"` // without credentials
	Own      bool   `json:"own,omitempty"`
	Borrowed bool   `json:"borrowed,omitempty"`
	Stripped bool   `json:"stripped,omitempty"` // the URL in the database has credentials
}

var errSecretURL = errors.New("the location contains the credentials of a user, which don't travel between nodes")

// toPlace removes the credentials from a location. It fails if the receiver could not find them in the database.
func toPlace(at backends.Locator) (place, error) {
	//mutate:replace TestCredentialsDoNotTravel image.WithoutCredentials( => (
	url := image.WithoutCredentials(secret.Text(at.Reveal())).Reveal()
	p := place{URL: []byte(url), Own: at.IsOwn(), Borrowed: at.IsBorrowed(), Stripped: url != at.Reveal()}
	isWeb := strings.HasPrefix(strings.ToLower(url), "http")
	//mutate:false TestCredentialsDoNotTravel
	if isWeb && strings.ContainsAny(url, "@?#") {
		return place{}, errSecretURL
	}
	// The receiver would use the credentials of the store in place of those of a user.
	//mutate:false TestCredentialsDoNotTravel
	if p.Stripped && !p.Own {
		return place{}, errSecretURL
	}
	return p, nil
}

// locator returns the location with the credentials in one of the known URLs: that of the same object, or else one in the
// same bucket or container.
func (p place) locator(known ...secret.Text) (at backends.Locator, err error) {
	url := string(p.URL)
	if p.Stripped {
		folder, key := cutKey(url)
		url = ""
		for _, full := range known {
			stripped := image.WithoutCredentials(full)
			//mutate:replace TestPlaceGetsOnlyCredentialsOfItsBucket f == folder => (true || f == folder)
			//mutate:replace TestPlaceGetsOnlyCredentialsOfItsBucket k == key => false && k == key
			if f, k := cutKey(stripped.Reveal()); stripped != full && f == folder && (url == "" || k == key) {
				withCredentials, _ := cutKey(full.Reveal())
				url = withCredentials + key
			}
		}
	}
	//mutate:false TestPlaceGetsOnlyCredentialsOfItsBucket
	if url == "" {
		return at, errors.New("the database lacks the credentials of the location")
	}
	if at = backends.NewLocator(url); p.Borrowed {
		at = at.AsBorrowed()
	} else if p.Own {
		at = at.AsOwn()
	}
	return at, nil
}

func cutKey(url string) (folder, key string) {
	i := strings.LastIndexByte(url, '/') + 1
	return url[:i], url[i:]
}

// findLocator returns the location of a place. The name of an own object begins with the id of its image.
func (s *Service) findLocator(ctx context.Context, p place) (backends.Locator, error) {
	if !p.Stripped {
		return p.locator()
	}
	imageID, _, _ := backends.ParseImageKey(image.ParseObject(secret.Text(p.URL)).Key)
	owners, err := s.cfg.Registry.ObjectOwners(ctx, []string{imageID})
	if err != nil {
		return backends.Locator{}, err
	}
	var known []secret.Text
	for _, up := range owners.Uploads {
		known = append(known, up.Locator)
	}
	for _, l := range owners.Locations {
		known = append(known, l.URL)
	}
	return p.locator(known...)
}

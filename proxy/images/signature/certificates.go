package signature

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net/http"
	"os"
	"strings"
	"time"
	"uuid"

	"glimpse/proxy/access/identity"
	"glimpse/registry/base/secret"

	"github.com/gophercloud/gophercloud/v2"
	"github.com/gophercloud/gophercloud/v2/openstack/keymanager/v1/secrets"
)

// barbicanTimeout bounds all requests for one certificate.
const barbicanTimeout = 15 * time.Second

// Barbican reads certificates from OpenStack's key manager, and deletes the keys of deleted images, with the user's
// token. Its address comes from the configuration or from Keystone's catalog, never from the user.
type Barbican struct {
	HTTP     *http.Client // must bound the answers and follow no redirects
	Endpoint string       // "": from the catalog
	Catalog  identity.Catalog
	// Interface and Region select the endpoint in the catalog; "": any region.
	Interface, Region string
	Log               *slog.Logger
}

// Certificate implements Certificates.
func (b *Barbican) Certificate(ctx context.Context, id uuid.UUID, token secret.Text) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, barbicanTimeout)
	defer cancel()
	payload, err := b.readSecret(ctx, id, token)
	if err == nil {
		return payload, nil
	}
	if gophercloud.ResponseCodeIs(err, http.StatusNotFound) {
		return nil, errNotFound
	}
	if err = removeBody(err); b.Log != nil {
		b.Log.Warn("can't read the certificate of a signed image from Barbican", "certificate", id, "error", err)
	}
	return nil, errors.New("it can't be read from the key manager")
}

func (b *Barbican) readSecret(ctx context.Context, id uuid.UUID, token secret.Text) ([]byte, error) {
	client, err := b.client(ctx, token)
	if err != nil {
		return nil, err
	}
	secret, err := secrets.Get(ctx, client, id.String()).Extract()
	if err != nil {
		return nil, err
	}
	if secret.SecretType != "certificate" { // Nova could not use it
		return nil, fmt.Errorf("the type of the secret is %.20q, not certificate", secret.SecretType)
	}
	return secrets.GetPayload(ctx, client, id.String(), secrets.GetPayloadOpts{
		PayloadContentType: cmp.Or(secret.ContentTypes["default"], "application/octet-stream"),
	}).Extract()
}

func (b *Barbican) client(ctx context.Context, token secret.Text) (*gophercloud.ServiceClient, error) {
	provider := &gophercloud.ProviderClient{HTTPClient: *b.HTTP, TokenID: token.Reveal()}
	endpoint, err := b.findEndpoint(ctx, provider)
	return &gophercloud.ServiceClient{ProviderClient: provider, Endpoint: endpoint}, err
}

// findEndpoint returns the root of version 1 of the key manager's API.
func (b *Barbican) findEndpoint(ctx context.Context, provider *gophercloud.ProviderClient) (string, error) {
	root := b.Endpoint
	if root == "" {
		if b.Catalog.AuthURL == "" {
			return "", errors.New("signatures.barbican_endpoint is not set, and there is no Keystone to ask")
		}
		var err error
		if root, err = b.Catalog.Endpoint(ctx, secret.Text(provider.TokenID), "key-manager", b.Interface, b.Region); err != nil {
			return "", err
		}
	}
	return strings.TrimSuffix(strings.TrimRight(root, "/"), "/v1") + "/v1/", nil
}

// removeBody removes the body of an answer from an error: it may repeat the request.
func removeBody(err error) error {
	if unexpected, ok := errors.AsType[gophercloud.ErrUnexpectedResponseCode](err); ok {
		return fmt.Errorf("the answer was %d", unexpected.Actual)
	}
	return err
}

// errKeyInUse says that another service has registered that it uses the key.
var errKeyInUse = errors.New("the key has consumers")

// DeleteKey deletes a key that belonged to a deleted image. As in Glance, a key with consumers stays.
func (b *Barbican) DeleteKey(ctx context.Context, id uuid.UUID, token secret.Text) error {
	ctx, cancel := context.WithTimeout(ctx, barbicanTimeout)
	defer cancel()
	client, err := b.client(ctx, token)
	if err != nil {
		return err
	}
	client.MoreHeaders = map[string]string{"OpenStack-API-Version": "key-manager 1.1"} // the first one with consumers
	var key struct {
		Consumers []any `json:"consumers"`
	}
	if err := secrets.Get(ctx, client, id.String()).ExtractInto(&key); err != nil {
		return removeBody(err)
	}
	//mutate:false TestKeyWithConsumersStays
	if len(key.Consumers) > 0 {
		return errKeyInUse
	}
	return removeBody(secrets.Delete(ctx, client, id.String()).ExtractErr())
}

// maxCertificate bounds a certificate; Barbican itself stores at most 20,000 bytes.
const maxCertificate = 64 << 10

// Folder is a local folder of certificates, whose names are UUIDs in lower case with .pem, .crt, .der or nothing.
type Folder string

// Certificate implements Certificates.
func (f Folder) Certificate(_ context.Context, id uuid.UUID, _ secret.Text) ([]byte, error) {
	root, err := os.OpenRoot(string(f))
	if err != nil {
		return nil, errors.New("the folder of certificates can't be opened")
	}
	defer root.Close()
	for _, ext := range []string{".pem", ".crt", ".der", ""} {
		b, err := readCertificate(root, id.String()+ext)
		if !errors.Is(err, fs.ErrNotExist) {
			return b, err
		}
	}
	return nil, errNotFound
}

var errNotFound = errors.New("it was not found")

func readCertificate(root *os.Root, name string) ([]byte, error) {
	file, err := root.Open(name)
	if err != nil {
		if !errors.Is(err, fs.ErrNotExist) {
			err = errors.New("its file can't be opened")
		}
		return nil, err
	}
	defer file.Close()
	b, err := io.ReadAll(io.LimitReader(file, maxCertificate))
	if err != nil {
		return nil, errors.New("its file can't be read")
	}
	return b, nil
}

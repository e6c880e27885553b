package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/neogan74/konsul/internal/outbound"
)

const (
	// pageSize is the number of names in one response of a listing.
	pageSize = 1000
	// maxDocument bounds every response but the content of a file, in bytes. The largest is a page
	// of names of 1 KiB, which are percent-encoded.
	maxDocument = 4 << 20
	// maxTags bounds the XML tags of a response, because an empty element of 11 bytes can become a
	// structure of 700. A file in a listing has up to 30.
	maxTags = 40 * pageSize
	// maxFiles bounds the files of one listing. A week with an increment every second has 604,800.
	maxFiles = 700_000
	// listedSize makes maxFiles a bound of memory: a file counts once more for each listedSize
	// bytes of its name and its ETag.
	listedSize = 256
)

var errLongListing = fmt.Errorf("%w: the listing has more than %d files: "+
	"move old backups to another prefix, and lower backup.keep", outbound.ErrTooMuch, maxFiles)

// downloadKey marks the context of a download. Its value is the key of the object.
type downloadKey struct{}

// isDownload tells the request for an object from those for credentials, which have the same
// context.
func isDownload(req *http.Request) bool {
	key, ok := req.Context().Value(downloadKey{}).(string)
	return ok && strings.HasSuffix(req.URL.Path, key)
}

// documentCheck reads and checks each response that is not the content of a file, also those of
// the services for credentials. The library would read them without a limit.
type documentCheck struct{ next http.RoundTripper }

// RoundTrip implements http.RoundTripper.
func (c documentCheck) RoundTrip(req *http.Request) (*http.Response, error) {
	download := isDownload(req)
	if !download {
		ctx, cancel := context.WithTimeout(req.Context(), requestTimeout+timeoutOf(req))
		defer cancel()
		req = req.WithContext(ctx)
	}
	resp, err := c.next.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	hasContent := resp.StatusCode == http.StatusOK || resp.StatusCode == http.StatusPartialContent
	if download && hasContent {
		return resp, nil
	}
	defer resp.Body.Close()
	document, err := outbound.ReadAll(resp.Body, maxDocument)
	if err != nil {
		return nil, err
	}
	if bytes.Count(document, []byte("<")) > maxTags {
		return nil, fmt.Errorf("%w: the limit is %d XML tags", outbound.ErrTooMuch, maxTags)
	}
	// The library would take a proxy's error page with the status 200 for an empty last page, and a
	// restore would then miss the newest backups. Servers name the root element ListBucketResult or
	// ListObjectsV2Result.
	if hasContent && req.URL.Query().Has("list-type") && !bytes.Contains(document, []byte("<List")) {
		return nil, errors.New("the response is not a listing of a bucket: check AWS_ENDPOINT_URL and proxies")
	}
	resp.Body = io.NopCloser(bytes.NewReader(document))
	return resp, nil
}

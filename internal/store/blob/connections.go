package blob

import (
	"context"
	"net"
	"net/http"

	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	gocloud "gocloud.dev/blob"
)

// trackConnections returns a function that closes a new bucket's connections to S3. Neither s3blob nor the AWS SDK
// offers such a function, so the connections would stay open for 90 s after each use of a store.
func trackConnections(bucket *gocloud.Bucket) (disconnect func()) {
	open, disconnect := context.WithCancel(context.Background())
	track := func(t *http.Transport) {
		t.MaxIdleConnsPerHost = uploadRequests // otherwise most parts would need a new connection
		dial := t.DialContext
		t.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
			conn, err := dial(ctx, network, address)
			if err != nil {
				return nil, err
			}
			return &trackedConn{conn, context.AfterFunc(open, func() { conn.Close() })}, nil
		}
	}
	var client *s3.Client
	if bucket.As(&client) {
		// s3blob accepts either a URL or a client, so the URL's client is replaced in place.
		options := client.Options()
		options.HTTPClient = options.HTTPClient.(*awshttp.BuildableClient).WithTransportOptions(track).Freeze()
		*client = *s3.New(options)
	}
	return disconnect
}

type trackedConn struct {
	net.Conn
	untrack func() bool
}

// Close implements net.Conn.
func (c *trackedConn) Close() error {
	c.untrack()
	return c.Conn.Close()
}

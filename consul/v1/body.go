package v1

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/neogan74/konsul/internal/persistence/record"
)

// fieldNames has Consul's spelling of field names by their lower-case form without underscores.
// Clients write them in any case, and also as tagged_addresses.
var fieldNames = func() map[string]string {
	known := map[string]string{}
	const names = `
		ID Name Node Address Datacenter TaggedAddresses NodeMeta Meta SkipNodeUpdate Service Check Checks
		ServiceID ServiceName ServiceTags CheckID
		Tags Port Ports Default Kind SocketPath EnableTagOverride Weights Passing Warning Proxy Connect
		Locality Region Zone Native SidecarService
		Status Notes Output Type Definition TTL HTTP TCP UDP GRPC H2PING Interval Timeout Method Header Body
		TLSServerName TLSSkipVerify TCPUseTLS GRPCUseTLS H2PingUseTLS OSService SessionName AliasNode AliasService
		Args Script ScriptArgs DockerContainerID Shell DeregisterCriticalServiceAfter
		SuccessBeforePassing FailuresBeforeWarning FailuresBeforeCritical Namespace Partition Token
		ExposedPort DisableRedirects
		Mode TransparentProxy OutboundListenerPort DialedDirectly MeshGateway Expose Paths Path Protocol
		ListenerPort LocalPathPort ParsedFromCheck AccessLogs EnvoyExtensions
		DestinationServiceName DestinationServiceID LocalServiceAddress LocalServicePort LocalServiceSocketPath
		Upstreams Config DestinationType DestinationName DestinationNamespace DestinationPartition DestinationPeer
		LocalBindAddress LocalBindPort LocalBindSocketPath LocalBindSocketMode CentrallyConfigured
		LockDelay NodeChecks ServiceChecks Behavior BootstrapSecret
		KV Verb Key Value Flags Index Session CreateIndex ModifyIndex PeerName AI Role`
	for name := range strings.FieldsSeq(names) {
		known[strings.ToLower(name)] = name
	}
	return known
}()

// freeForm are the fields whose own fields have names that clients choose.
var freeForm = map[string]bool{
	"Meta":            true,
	"NodeMeta":        true,
	"Config":          true,
	"Header":          true,
	"TaggedAddresses": true,
	"AI":              true,
}

// canonical returns v with the names of fields as Consul writes them.
func canonical(v any, keepNames bool) any {
	switch v := v.(type) {
	case []any:
		for i := range v {
			v[i] = canonical(v[i], false)
		}
	case map[string]any:
		out := make(map[string]any, len(v))
		for name, value := range v {
			if known := fieldNames[strings.ToLower(strings.ReplaceAll(name, "_", ""))]; known != "" && !keepNames {
				name = known
			}
			if _, object := value.(map[string]any); !object || !freeForm[name] {
				value = canonical(value, false)
			} else if name == "TaggedAddresses" {
				value = canonical(value, true)
			}
			out[name] = value
		}
		return out
	}
	return v
}

// decode reads the body of the request into v.
func (c *call) decode(subject string, limit int, v any) error {
	if err := c.ReadJSON(subject, limit); err != nil || len(bytes.TrimSpace(c.Body)) == 0 {
		return err
	}
	return decodeNamed(c.Body, v)
}

// decodeNamed decodes JSON whose fields have names in any of the forms that clients use. The
// JSON must come from ReadJSON.
func decodeNamed(body []byte, v any) error {
	d := json.NewDecoder(bytes.NewReader(body))
	d.UseNumber()
	var parts any
	err := d.Decode(&parts)
	var named bytes.Buffer
	if err == nil {
		e := json.NewEncoder(&named)
		e.SetEscapeHTML(false) // an escape takes six bytes for one, in each further copy
		err = e.Encode(canonical(parts, false))
	}
	if err == nil {
		err = json.Unmarshal(named.Bytes(), v)
	}
	if err != nil {
		return refuse("Request decode failed: %v", err)
	}
	return nil
}

// duration is a string like "10s" or a number of nanoseconds in bodies, and a string in responses.
type duration time.Duration

// MarshalText implements encoding.TextMarshaler.
func (d duration) MarshalText() ([]byte, error) { return []byte(time.Duration(d).String()), nil }

// UnmarshalJSON implements json.Unmarshaler.
func (d *duration) UnmarshalJSON(b []byte) error {
	var text string
	if json.Unmarshal(b, &text) != nil {
		var n float64
		err := json.Unmarshal(b, &n)
		*d = duration(n)
		return err
	}
	if text == "" {
		return nil
	}
	v, err := time.ParseDuration(text)
	if err != nil {
		return fmt.Errorf("invalid duration %q: %w", text, err)
	}
	*d = duration(v)
	return nil
}

// statusOf returns the status that a client names; 0 for "".
func statusOf(name string) (record.Status, error) {
	if status, ok := record.ParseStatus(name); ok || name == "" {
		return status, nil
	}
	return 0, refuse("Invalid check status %q: must be passing, warning or critical", name)
}

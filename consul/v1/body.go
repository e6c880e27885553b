package v1

import (
	"bytes"
	"cmp"
	"encoding/json"
	"encoding/json/jsontext"
	"fmt"
	"reflect"
	"strings"
	"time"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// fieldNames has Consul's spelling of field names by their foldedName. Clients write them in any
// case, and also as tagged_addresses.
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

// naming says which names in a value are those of Consul's fields.
type naming int

const (
	allNames   naming = iota
	innerNames        // clients choose those of the outermost object
	noNames
)

// namingOf returns the naming of the value of a field.
func namingOf(field string) naming {
	switch field {
	case "TaggedAddresses":
		return innerNames
	case "Meta", "NodeMeta", "Config", "Header", "AI":
		return noNames
	}
	return allNames
}

// readValue reads the next value, with the names of fields as Consul writes them.
func readValue(d *jsontext.Decoder, names naming) (any, error) {
	token, err := d.ReadToken()
	if err != nil {
		return nil, err
	}
	switch token.Kind() {
	case '{':
		return readObject(d, names)
	case '[':
		list := []any{}
		for d.PeekKind() != ']' {
			element, err := readValue(d, names)
			if err != nil {
				return nil, err
			}
			list = append(list, element)
		}
		_, err := d.ReadToken()
		return list, err
	case '"':
		return token.String(), nil
	case '0':
		return json.Number(token.String()), nil
	case 'n':
		return nil, nil
	}
	return token.Bool(), nil
}

// readObject reads the rest of an object. Some clients repeat a field in another spelling. It must
// not have two values, because the lost one could be a check.
func readObject(d *jsontext.Decoder, names naming) (map[string]any, error) {
	members := map[string]any{}
	for d.PeekKind() != '}' {
		token, err := d.ReadToken()
		if err != nil {
			return nil, err
		}
		name, inner := token.String(), noNames
		switch names {
		case allNames:
			name = cmp.Or(fieldNames[foldedName(name)], name)
			inner = namingOf(name)
		case innerNames:
			inner = allNames
		}
		value, err := readValue(d, inner)
		switch earlier := members[name]; {
		case err != nil:
			return nil, err
		case isEmpty(earlier):
			members[name] = value
		case !isEmpty(value) && !reflect.DeepEqual(earlier, value):
			return nil, fmt.Errorf("field %.100q has two values", name)
		}
	}
	_, err := d.ReadToken()
	return members, err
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
	d := jsontext.NewDecoder(bytes.NewBuffer(body), jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
	parts, err := readValue(d, allNames)
	if err == nil {
		err = checkFields(parts, reflect.TypeOf(v))
	}
	var named bytes.Buffer
	if err == nil {
		e := json.NewEncoder(&named)
		e.SetEscapeHTML(false) // an escape takes six bytes for one, in each further copy
		err = e.Encode(parts)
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
	v, err := wire.ParseDuration(text)
	if err != nil {
		return fmt.Errorf("invalid duration %q: it %w", text, err)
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

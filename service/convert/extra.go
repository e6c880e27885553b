package convert

import "encoding/json"

// Extra has the fields of an instance that Konsul stores as JSON. Their names and types
// are those of Consul's Go client, which fails on a whole list if one field has another type.
type Extra struct {
	Kind, SocketPath  string `json:",omitzero"`
	EnableTagOverride bool   `json:",omitzero"`
	TaggedAddresses   map[string]struct {
		Address string
		Port    int32
	} `json:",omitempty"`
	Ports    []namedPort                   `json:",omitempty"`
	Locality struct{ Region, Zone string } `json:",omitzero"`
	Connect  struct{ Native bool }         `json:",omitzero"`
	Proxy    proxy                         `json:",omitzero"`
}

type namedPort struct {
	Name    string
	Port    int32
	Default bool
}

type proxy struct {
	Mode, DestinationServiceName, DestinationServiceID string `json:",omitzero"`
	LocalServiceAddress, LocalServiceSocketPath        string `json:",omitzero"`

	LocalServicePort  int32          `json:",omitzero"`
	LocalServicePorts []namedPort    `json:",omitempty"`
	Config            map[string]any `json:",omitempty"`
	Upstreams         []upstream     `json:",omitempty"`
	MeshGateway       meshGateway
	Expose            struct {
		Checks bool `json:",omitzero"`
		Paths  []struct {
			Path, Protocol              string
			ListenerPort, LocalPathPort int32
			ParsedFromCheck             bool
		} `json:",omitempty"`
	}
	TransparentProxy *struct {
		OutboundListenerPort int32
		DialedDirectly       bool
	} `json:",omitzero"`
	AccessLogs *struct {
		Enabled, DisableListenerLogs       bool
		Type, Path, JSONFormat, TextFormat string
	} `json:",omitzero"`
	EnvoyExtensions []struct {
		Name, ConsulVersion, EnvoyVersion string
		Required                          bool
		Arguments                         map[string]any
	} `json:",omitempty"`
}

type upstream struct {
	DestinationType, DestinationName, DestinationPort, Datacenter string `json:",omitzero"`
	DestinationPartition, DestinationNamespace, DestinationPeer   string `json:",omitzero"`
	LocalBindAddress, LocalBindSocketPath, LocalBindSocketMode    string `json:",omitzero"`

	LocalBindPort       int32          `json:",omitzero"`
	Config              map[string]any `json:",omitempty"`
	MeshGateway         meshGateway
	CentrallyConfigured bool `json:",omitzero"`
}

type meshGateway struct {
	Mode string `json:",omitzero"`
}

// ParseExtra returns the field extra of an instance for a JSON object; nil if the object sets none
// of its fields. A field with a wrong type is an error. Unknown fields are dropped, because a
// client could take one for another field of the response.
func ParseExtra(object []byte) ([]byte, error) {
	if len(object) == 0 {
		return nil, nil
	}
	var e Extra
	if err := json.Unmarshal(object, &e); err != nil {
		return nil, err
	}
	b, err := json.Marshal(e)
	if string(b) == "{}" {
		return nil, nil
	}
	return b, err
}

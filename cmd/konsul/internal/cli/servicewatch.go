package cli

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/neogan74/konsul/client"
)

func serviceWatch(f *kvFlags) *cobra.Command {
	var from client.Point
	cmd := &cobra.Command{
		Use:   "watch [NAME]",
		Short: "Print changes of services as they happen",
		Long: "Print each change of the instances of one service or of all services, as\n" +
			"`konsul kv watch` does for keys. An expiry appears as a deletion. A heartbeat\n" +
			"is not a change.",
		Example: "  konsul service watch\n  konsul service watch web\n" +
			"  konsul service watch web --from 1042 --json",
		Args:              args(0, 1),
		ValidArgsFunction: completeServices(f),
		RunE: func(cmd *cobra.Command, args []string) error {
			o := client.WatchOptions{Services: true, Since: from, OnDisconnect: lossReporter(cmd.ErrOrStderr())}
			if len(args) == 1 {
				o.Services = false
				o.Service = args[0]
			}
			what := strings.TrimSpace("service watch " + readable([]byte(o.Service)))
			return f.stream(cmd, what, func(c *client.Client) error { return watch(cmd, c, o, serviceFormat, f.json) })
		},
	}
	registerFrom(cmd, &from)
	return cmd
}

var serviceFormat = eventFormat{text: serviceEventText, json: serviceEventJSON}

func serviceEventText(event client.Event) string {
	text := readable([]byte(event.Key))
	if event.Type == client.EventPut {
		text += "  " + readable([]byte(address(*event.Instance))) + "  " + health(*event.Instance)
	}
	return text
}

func serviceEventJSON(event client.Event) any {
	object := struct {
		Type     client.EventType `json:"type"`
		Name     string           `json:"name"`
		ID       string           `json:"id"`
		Instance *client.Instance `json:"instance,omitempty"`
	}{Type: event.Type, Name: event.Instance.Name, ID: event.Instance.ID}
	if event.Type == client.EventPut {
		object.Instance = event.Instance
	}
	return object
}

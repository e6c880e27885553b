package client

import (
	"encoding/json"
	"reflect"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client/wire"
)

// Service and Instance repeat the fields of wire.InstanceFields, and the compiler does not notice a
// conversion that omits one.
func TestConversionsKeepEveryFieldOfAnInstance(t *testing.T) {
	want := wire.InstanceFields{
		Address: "h", Port: new(1), Tags: []string{"t"}, Meta: map[string]string{"k": "v"}, TTL: 1,
	}
	encoded, err := json.Marshal(want)
	require.NoError(t, err)
	var instance Instance
	require.NoError(t, json.Unmarshal(encoded, &instance))

	var service Service
	for _, field := range reflect.VisibleFields(reflect.TypeOf(want)) {
		require.NotZero(t, reflect.ValueOf(want).FieldByName(field.Name).Interface(), "set %s in this test", field.Name)
		from := reflect.ValueOf(instance).FieldByName(field.Name)
		to := reflect.ValueOf(&service).Elem().FieldByName(field.Name)
		require.True(t, from.IsValid() && to.IsValid(), "add %s to Instance and Service", field.Name)
		to.Set(from)
	}
	require.Equal(t, want, service.wire().InstanceFields)

	encoded, err = json.Marshal(instance)
	require.NoError(t, err)
	var got wire.InstanceFields
	require.NoError(t, json.Unmarshal(encoded, &got))
	require.Equal(t, want, got)
}

// Command follow is a program written for Consul, which test/interop/programs runs. Whenever the
// key "question" changes, it takes a lock, and writes the question and the ports of the service
// "web" to "answer/go".
package main

import (
	"fmt"
	"log"
	"time"

	"github.com/hashicorp/consul/api"
)

func main() {
	client, err := api.NewClient(api.DefaultConfig())
	if err != nil {
		log.Fatal(err)
	}
	for index := uint64(0); ; {
		question, meta, err := client.KV().Get("question", &api.QueryOptions{WaitIndex: index})
		if err == nil && question != nil {
			err = answer(client, question.Value)
		}
		if err != nil {
			log.Print(err)
			time.Sleep(200 * time.Millisecond)
			continue
		}
		index = meta.LastIndex
	}
}

func answer(client *api.Client, text []byte) error {
	lock, err := client.LockOpts(&api.LockOptions{Key: "lock/go", SessionTTL: "10s", LockDelay: time.Millisecond})
	if err != nil {
		return err
	}
	if _, err := lock.Lock(nil); err != nil {
		return err
	}
	defer lock.Unlock() // if this fails, the session expires
	instances, _, err := client.Health().Service("web", "", true, nil)
	if err != nil {
		return err
	}
	for _, in := range instances {
		text = fmt.Appendf(text, " %d", in.Service.Port)
	}
	_, err = client.KV().Put(&api.KVPair{Key: "answer/go", Value: text}, nil)
	return err
}

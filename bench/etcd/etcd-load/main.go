// Load on etcd by its own Go client: so many callers over a few connections, each of whom waits for its answer
// before it calls again. They put, or read what an earlier run has stored; reads are linearizable, as is etcd's default. Prints one JSON object. bench/etcd/etcd-servers.ts builds and starts it.
package main

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"os"
	"sort"
	"sync"
	"time"

	"go.etcd.io/etcd/clientv3"
)

var (
	endpoint    = flag.String("endpoint", "", "client URL of a server")
	proposers   = flag.Int("proposers", 1, "calls at a time")
	connections = flag.Int("connections", 8, "at most; each has a proposer")
	perCall     = flag.Int("puts", 1, "puts of a call; several go into one Txn")
	valueBytes  = flag.Int("value-bytes", 256, "random bytes of a value")
	warmUpMs    = flag.Int("warm-up-ms", 0, "calls that end before are not measured")
	windowMs    = flag.Int("window-ms", 1000, "no call starts after this time behind the warm-up")
	prefix      = flag.String("prefix", "", "of the names, which are all different")
	reads       = flag.String("reads", "", "get: one value of a call; list: a page of --page values; default: puts")
	stored      = flag.Int("stored", 0, "values that are read; without --reads: puts so many and ends")
	page        = flag.Int("page", 256, "values of a list")
)

// CallFigures of bench/closed-loop.ts, counted in the same way.
type figures struct {
	Calls          int     `json:"calls"`
	CallsPerSecond float64 `json:"callsPerSecond"`
	P50Ms          float64 `json:"p50Ms"`
	P99Ms          float64 `json:"p99Ms"`
	P999Ms         float64 `json:"p999Ms"`
}

func main() {
	flag.Parse()
	clients := make([]*clientv3.Client, min(*connections, *proposers))
	for i := range clients {
		client, err := clientv3.New(clientv3.Config{
			Endpoints:   []string{*endpoint},
			DialTimeout: 10 * time.Second,
			// Used for https only. The certificates are those that etcd makes for itself: this measures, and trusts nobody.
			TLS: &tls.Config{InsecureSkipVerify: true},
		})
		if err != nil {
			log.Fatal(err)
		}
		defer client.Close()
		clients[i] = client
	}
	value := make([]byte, *valueBytes)
	if _, err := rand.Read(value); err != nil {
		log.Fatal(err)
	}

	if *stored > 0 && *reads == "" {
		store(clients, string(value))
		return
	}

	measureFrom := time.Now().Add(time.Duration(*warmUpMs) * time.Millisecond)
	end := measureFrom.Add(time.Duration(*windowMs) * time.Millisecond)
	times := make([][]float64, *proposers)
	calls := make([]int, *proposers)
	var running sync.WaitGroup
	for p := 0; p < *proposers; p++ {
		running.Add(1)
		go func(p int) {
			defer running.Done()
			client := clients[p%len(clients)]
			for start := time.Now(); start.Before(end); calls[p]++ {
				if err := call(client, p, calls[p], string(value)); err != nil {
					log.Fatal(err)
				}
				done := time.Now()
				if !done.Before(measureFrom) {
					times[p] = append(times[p], float64(done.Sub(start))/float64(time.Millisecond))
				}
				start = done
			}
		}(p)
	}
	running.Wait()
	seconds := time.Since(measureFrom).Seconds()

	var all []float64
	total := 0
	for p := range times {
		all = append(all, times[p]...)
		total += calls[p]
	}
	sort.Float64s(all)
	at := func(share float64) float64 { return all[int(share*float64(len(all)))] }
	err := json.NewEncoder(os.Stdout).Encode(figures{
		Calls:          total,
		CallsPerSecond: float64(len(all)) / seconds,
		P50Ms:          at(0.5),
		P99Ms:          at(0.99),
		P999Ms:         at(0.999),
	})
	if err != nil {
		log.Fatal(err)
	}
}

func call(client *clientv3.Client, caller, number int, value string) error {
	if *reads == "" {
		return put(client, fmt.Sprintf("%s-%d-%d", *prefix, caller, number), value)
	}
	// Spread over all names, and another order for each caller.
	name := storedName((number**proposers + caller) * 7919 % *stored)
	if *reads == "get" {
		answer, err := client.Get(context.Background(), name)
		if err == nil && len(answer.Kvs) != 1 {
			err = fmt.Errorf("%s is not stored", name)
		}
		return err
	}
	_, err := client.Get(context.Background(), name, clientv3.WithRange(storedName(*stored)), clientv3.WithLimit(int64(*page)))
	return err
}

func storedName(number int) string {
	return fmt.Sprintf("stored-%08d", number)
}

func store(clients []*clientv3.Client, value string) {
	var running sync.WaitGroup
	for p := 0; p < *proposers; p++ {
		running.Add(1)
		go func(p int) {
			defer running.Done()
			for number := p; number < *stored; number += *proposers {
				if _, err := clients[p%len(clients)].Put(context.Background(), storedName(number), value); err != nil {
					log.Fatal(err)
				}
			}
		}(p)
	}
	running.Wait()
}

func put(client *clientv3.Client, name, value string) error {
	if *perCall == 1 {
		_, err := client.Put(context.Background(), name, value)
		return err
	}
	puts := make([]clientv3.Op, *perCall)
	for i := range puts {
		puts[i] = clientv3.OpPut(fmt.Sprintf("%s-%d", name, i), value)
	}
	_, err := client.Txn(context.Background()).Then(puts...).Commit()
	return err
}

func min(a, b int) int {
	if a < b {
		return a
	}
	return b
}

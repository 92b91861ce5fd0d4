// Load on etcd by its own Go client: so many callers over a few connections, each of whom waits for its answer
// before it calls again. They put, or read what an earlier run has stored; reads are linearizable, as is etcd's default.
// Every answer is checked. Prints one JSON object. bench/etcd/etcd-servers.ts builds and starts it.
package main

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"math"
	"math/rand"
	"os"
	"sort"
	"sync"
	"sync/atomic"
	"time"

	"../record"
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
	prefix      = flag.String("prefix", "", "of the names")
	names       = flag.Int("names", 0, "puts overwrite so many names in turn; default: all names are different")
	reads       = flag.String("reads", "", "get: one value of a call; list: a page of --page values; default: puts")
	stored      = flag.Int("stored", 0, "values that are read; without --reads: puts so many and ends")
	pairs       = flag.Int("pairs", 0, "transfers within so many pairs of accounts; default: puts")
	paced       = flag.Int("calls", 0, "makes so many puts, one every --gap-ms, and ends")
	gapMs       = flag.Int("gap-ms", 0, "between the starts of those puts")
	readBack    = flag.Bool("read-back", false, "a get follows each of those puts")
	page        = flag.Int("page", 256, "values of a list")
)

// The same in every run, so that a reader knows what an earlier run has stored.
var values [64]string

// The names of the stored values, in the order of a list.
var storedNames []string

// CallFigures of bench/closed-loop.ts, counted in the same way.
type figures struct {
	Calls          int     `json:"calls"`
	CallsPerSecond float64 `json:"callsPerSecond"`
	WorstSecond    float64 `json:"worstSecond"`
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
	random := rand.New(rand.NewSource(1))
	for i := range values {
		value := make([]byte, *valueBytes)
		random.Read(value)
		values[i] = string(value)
	}
	for number := 0; number < *stored; number++ {
		storedNames = append(storedNames, fmt.Sprintf("stored-%08d", number))
	}

	if *stored > 0 && *reads == "" {
		store(clients)
		return
	}

	if *paced > 0 {
		pace(clients[0])
		return
	}

	measureFrom := time.Now().Add(time.Duration(*warmUpMs) * time.Millisecond)
	end := measureFrom.Add(time.Duration(*windowMs) * time.Millisecond)
	times := make([][]float64, *proposers)
	calls := make([]int, *proposers)
	bySecond := make([]int64, *windowMs/1000)
	var running sync.WaitGroup
	for p := 0; p < *proposers; p++ {
		running.Add(1)
		go func(p int) {
			defer running.Done()
			caller := caller{client: clients[p%len(clients)]}
			for start := time.Now(); start.Before(end); calls[p]++ {
				if err := caller.call(calls[p]**proposers + p); err != nil {
					log.Fatal(err)
				}
				done := time.Now()
				if !done.Before(measureFrom) {
					times[p] = append(times[p], float64(done.Sub(start))/float64(time.Millisecond))
					if second := int(done.Sub(measureFrom) / time.Second); second < len(bySecond) {
						atomic.AddInt64(&bySecond[second], 1)
					}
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
	rate := float64(len(all)) / seconds
	worst := rate
	for _, count := range bySecond {
		worst = math.Min(worst, float64(count))
	}
	err := json.NewEncoder(os.Stdout).Encode(figures{
		Calls:          total,
		CallsPerSecond: rate,
		WorstSecond:    worst,
		P50Ms:          at(0.5),
		P99Ms:          at(0.99),
		P999Ms:         at(0.999),
	})
	if err != nil {
		log.Fatal(err)
	}
}

type caller struct {
	client *clientv3.Client
	// The revision of its newest put. A put that was applied has a higher one.
	revision int64
}

// No two calls of a run have the same number.
func (c *caller) call(number int) error {
	// A prime spreads the reads over all names.
	spread := number * 7919
	switch *reads {
	case "get":
		return c.read(spread%*stored, 1)
	case "list":
		// Starts only where a full page follows.
		return c.read(spread%(*stored-*page), *page, clientv3.WithRange("stored."), clientv3.WithLimit(int64(*page)))
	}
	if *pairs > 0 {
		return c.transfer(number % *pairs)
	}
	if *names > 0 {
		number %= *names
	}
	return c.put(fmt.Sprintf("%s-%d", *prefix, number), values[number%len(values)])
}

func (c *caller) read(first, count int, options ...clientv3.OpOption) error {
	answer, err := c.client.Get(context.Background(), storedNames[first], options...)
	if err != nil {
		return err
	}
	if len(answer.Kvs) != count {
		return fmt.Errorf("a read from %s returned %d of %d values", storedNames[first], len(answer.Kvs), count)
	}
	for i, pair := range answer.Kvs {
		if string(pair.Key) != storedNames[first+i] || string(pair.Value) != values[(first+i)%len(values)] {
			return fmt.Errorf("a read did not return the stored value of %s", storedNames[first+i])
		}
	}
	return nil
}

func (c *caller) put(name, value string) error {
	if *perCall == 1 {
		answer, err := c.client.Put(context.Background(), name, value)
		if err != nil {
			return err
		}
		return c.appliedAt(answer.Header.Revision)
	}
	puts := make([]clientv3.Op, *perCall)
	for i := range puts {
		puts[i] = clientv3.OpPut(fmt.Sprintf("%s-%d", name, i), value)
	}
	answer, err := c.client.Txn(context.Background()).Then(puts...).Commit()
	if err != nil {
		return err
	}
	if !answer.Succeeded || len(answer.Responses) != len(puts) {
		return fmt.Errorf("a Txn applied %d of %d puts", len(answer.Responses), len(puts))
	}
	return c.appliedAt(answer.Header.Revision)
}

// Reads both accounts of a pair, and writes them if neither has changed. An absent account has 0.
func (c *caller) transfer(pair int) error {
	accounts := [2]string{fmt.Sprintf("%s-debited-%d", *prefix, pair), fmt.Sprintf("%s-credited-%d", *prefix, pair)}
	read, err := c.client.Txn(context.Background()).Then(clientv3.OpGet(accounts[0]), clientv3.OpGet(accounts[1])).Commit()
	if err != nil {
		return err
	}
	account := record.Of(record.NameOf(pair), record.SmallNote)
	var balances [2]int
	var unchanged [2]clientv3.Cmp
	for i, name := range accounts {
		var revision int64
		if found := read.Responses[i].GetResponseRange().Kvs; len(found) > 0 {
			revision = found[0].ModRevision
			stored := record.Decode(found[0].Value)
			balances[i], account.Balance = stored.Balance, stored.Balance
			if stored != account {
				return fmt.Errorf("a read did not return the stored value of %s", name)
			}
		}
		unchanged[i] = clientv3.Compare(clientv3.ModRevision(name), "=", revision)
	}
	debited, credited := account, account
	debited.Balance, credited.Balance = balances[0]-1, balances[1]+1
	answer, err := c.client.Txn(context.Background()).If(unchanged[:]...).Then(
		clientv3.OpPut(accounts[0], debited.Encode()),
		clientv3.OpPut(accounts[1], credited.Encode()),
	).Commit()
	if err != nil {
		return err
	}
	if !answer.Succeeded || balances[0] != -balances[1] {
		return fmt.Errorf("pair %d has %v, or has changed during its transfer", pair, balances)
	}
	return c.appliedAt(answer.Header.Revision)
}

func (c *caller) appliedAt(revision int64) error {
	if revision <= c.revision {
		return fmt.Errorf("a put was answered with revision %d, after %d", revision, c.revision)
	}
	c.revision = revision
	return nil
}

func pace(client *clientv3.Client) {
	caller, start := caller{client: client}, time.Now()
	for number := 1; number <= *paced; number++ {
		name, value := fmt.Sprintf("paced-%d", number%*names), values[number%len(values)]
		if err := caller.put(name, value); err != nil {
			log.Fatal(err)
		}
		if *readBack {
			answer, err := client.Get(context.Background(), name)
			if err != nil {
				log.Fatal(err)
			}
			if len(answer.Kvs) != 1 || string(answer.Kvs[0].Value) != value {
				log.Fatalf("a read did not return the stored value of %s", name)
			}
		}
		time.Sleep(time.Until(start.Add(time.Duration(number**gapMs) * time.Millisecond)))
	}
}

func store(clients []*clientv3.Client) {
	var running sync.WaitGroup
	for p := 0; p < *proposers; p++ {
		running.Add(1)
		go func(p int) {
			defer running.Done()
			caller := caller{client: clients[p%len(clients)]}
			for number := p; number < *stored; number += *proposers {
				if err := caller.put(storedNames[number], values[number%len(values)]); err != nil {
					log.Fatal(err)
				}
			}
		}(p)
	}
	running.Wait()
}

func min(a, b int) int {
	if a < b {
		return a
	}
	return b
}

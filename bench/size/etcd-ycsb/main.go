// The loads of ../ycsb-load.ts and ../million.ts on etcd, through etcd's own client. It prints the figures of one window as JSON.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"math"
	"math/rand"
	"os"
	"sort"
	"strings"
	"sync"
	"time"

	"../../etcd/record"
	"go.etcd.io/etcd/clientv3"
)

const (
	connections   = 8
	putsPerTxnMax = 128
	writingStride = 1000003
	rankStride    = 7368787
)

var (
	endpoint = flag.String("endpoint", "", "URL of the leader")
	prefix   = flag.String("prefix", "", "prefix of all names")
	records  = flag.Int("records", 0, "number of records")
	fills    = flag.Bool("fill", false, "write the records instead of measuring")
	writes   = flag.Float64("writes", 0, "share of calls that write")
	keys     = flag.String("keys", "uniform", "uniform, zipfian or cached")
	scans    = flag.Bool("scans", false, "reads are scans, and writes insert")
	page     = flag.Int("page", 0, "records of each scan; 0 means 1 to 100")
	note     = flag.Int("note", 0, "length of the note of a record")
	raw      = flag.Bool("raw", false, "puts write 1,000 bytes instead of an object")
	callers  = flag.Int("callers", 1, "concurrent calls")
	ms       = flag.Int64("ms", 0, "length of the window")

	ctx = context.Background()
	// Guards acknowledged and latencies.
	lock         sync.Mutex
	acknowledged = map[string]int64{}
	latencies    []float64
	// The cumulative weights of the Zipfian ranks.
	sums []float64
)

func main() {
	flag.Parse()
	clients := make([]*clientv3.Client, connections)
	for i := range clients {
		client, err := clientv3.New(clientv3.Config{Endpoints: []string{*endpoint}})
		must(err)
		clients[i] = client
	}
	if *fills {
		fill(clients[0])
		return
	}
	for rank, sum := 1, 0.0; rank <= *records; rank++ {
		sum += math.Pow(float64(rank), -0.99)
		sums = append(sums, sum)
	}
	var running sync.WaitGroup
	began := time.Now()
	for caller := 0; caller < *callers; caller++ {
		running.Add(1)
		go func(client *clientv3.Client, random *rand.Rand) {
			defer running.Done()
			for time.Since(began).Milliseconds() < *ms {
				start := time.Now()
				call(client, random)
				lock.Lock()
				latencies = append(latencies, time.Since(start).Seconds()*1000)
				lock.Unlock()
			}
		}(clients[caller%connections], rand.New(rand.NewSource(began.UnixNano()+int64(caller))))
	}
	running.Wait()
	calls, seconds := len(latencies), time.Since(began).Seconds()
	sort.Float64s(latencies)
	must(json.NewEncoder(os.Stdout).Encode(map[string]float64{
		"calls":          float64(calls),
		"callsPerSecond": float64(calls) / seconds,
		"p50Ms":          latencies[calls/2],
		"p99Ms":          latencies[calls*99/100],
	}))
}

func fill(client *clientv3.Client) {
	for i := 0; i < *records; {
		var puts []clientv3.Op
		for ; i < *records && len(puts) < putsPerTxnMax; i++ {
			name := nameOf(i * writingStride % *records)
			puts = append(puts, clientv3.OpPut(name, valueOf(name)))
		}
		_, err := client.Txn(ctx).Then(puts...).Commit()
		must(err)
	}
}

func call(client *clientv3.Client, random *rand.Rand) {
	isWrite := random.Float64() < *writes
	switch {
	case isWrite && *scans:
		put(client, fmt.Sprintf("%s+%x", nameOf(random.Intn(*records)), random.Int63()))
	case isWrite:
		put(client, nameOf(choose(random)))
	case *scans && *page > 0:
		scan(client, random.Intn(*records-*page+1), *page)
	case *scans:
		scan(client, choose(random), 1+random.Intn(100))
	default:
		get(client, nameOf(choose(random)))
	}
}

func choose(random *rand.Rand) int {
	switch *keys {
	case "zipfian":
		return sort.SearchFloat64s(sums, random.Float64()*sums[*records-1]) * rankStride % *records
	case "cached":
		return random.Intn(*records/10) * writingStride % *records
	}
	return random.Intn(*records)
}

func put(client *clientv3.Client, name string) {
	answer, err := client.Put(ctx, name, valueOf(name))
	must(err)
	lock.Lock()
	defer lock.Unlock()
	if answer.Header.Revision > acknowledged[name] {
		acknowledged[name] = answer.Header.Revision
	}
}

func get(client *clientv3.Client, name string) {
	lock.Lock()
	revisionMin := acknowledged[name]
	lock.Unlock()
	answer, err := client.Get(ctx, name)
	must(err)
	if len(answer.Kvs) != 1 || record.Decode(answer.Kvs[0].Value) != recordOf(name) || answer.Kvs[0].ModRevision < revisionMin {
		log.Fatal("wrong value of ", name)
	}
}

func scan(client *clientv3.Client, first int, limit int) {
	answer, err := client.Get(ctx, nameOf(first), clientv3.WithRange(nameOf(first+limit)), clientv3.WithLimit(int64(limit)))
	must(err)
	next := first
	for _, pair := range answer.Kvs {
		name := string(pair.Key)
		isInserted := strings.Contains(name, "+")
		if record.Decode(pair.Value) != recordOf(name) || (!isInserted && name != nameOf(next)) {
			log.Fatal("wrong scan from ", nameOf(first))
		}
		if !isInserted {
			next++
		}
	}
	if len(answer.Kvs) != limit && next != *records {
		log.Fatal("short scan from ", nameOf(first))
	}
}

func nameOf(i int) string { return *prefix + "/" + record.NameOf(i) }

func recordOf(name string) record.Record { return record.Of(name[len(*prefix)+1:], *note) }

func valueOf(name string) string {
	if *raw {
		return strings.Repeat(name, 1000/len(name)+1)[:1000]
	}
	return recordOf(name).Encode()
}

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

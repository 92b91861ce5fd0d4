// Package record has the objects of bench/size/records.ts. etcd stores them as JSON.
package record

import (
	"encoding/json"
	"fmt"
	"log"
	"strconv"
	"strings"
	"time"
)

type Record struct {
	ID        string    `json:"id"`
	Customer  string    `json:"customer"`
	Status    string    `json:"status"`
	Quantity  int       `json:"quantity"`
	Balance   int       `json:"balance"`
	Price     float64   `json:"price"`
	CreatedAt time.Time `json:"createdAt"`
	IsPaid    bool      `json:"isPaid"`
	Country   string    `json:"country"`
	Note      string    `json:"note"`
}

// The length of the note of a small record.
const SmallNote = 16

var (
	statuses  = []string{"open", "packed", "shipped"}
	countries = []string{"DE", "FR", "JP", "US"}
	notes     = strings.Repeat("Paid by card, and delivered on time. ", 32)
)

func NameOf(i int) string { return fmt.Sprintf("user%08d", i) }

// The name begins as those of NameOf.
func Of(name string, noteLength int) Record {
	i, err := strconv.Atoi(name[4:12])
	must(err)
	return Record{
		ID:        name,
		Customer:  "customer-" + strconv.Itoa(i%2000),
		Status:    statuses[i%3],
		Quantity:  1 + i%20,
		Balance:   7 * i,
		Price:     float64(390+i%2000) / 20,
		CreatedAt: time.UnixMilli(1700000000000 + 1001*int64(i)).UTC(),
		IsPaid:    i%2 == 0,
		Country:   countries[i%4],
		Note:      notes[i%32 : i%32+noteLength],
	}
}

func (r Record) Encode() string {
	encoded, err := json.Marshal(r)
	must(err)
	return string(encoded)
}

func Decode(encoded []byte) (r Record) {
	must(json.Unmarshal(encoded, &r))
	return r
}

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"math/rand/v2"
	"slices"
)

// A chain is one cell of the matrix. The names of its certificates occur in no other chain, so one server can trust the
// anchors of all chains.
type chain struct {
	name      string
	presented []*certificate // The leaf is first.
	anchors   []*certificate
	varied    []*certificate // The certificates that traits apply to, the leaf first.
}

// A shape arranges a leaf, its issuer and the root. It may replace them or add others.
type shape struct {
	name    string
	arrange func(leaf, issuer, root *certificate) (presented, anchors, varied []*certificate)
}

type list = []*certificate

var (
	direct = shape{"root and leaf", func(leaf, _, root *certificate) (list, list, list) {
		leaf.issuer = root
		return list{leaf}, list{root}, list{leaf, root}
	}}
	intermediate = shape{"one intermediate", func(leaf, issuer, root *certificate) (list, list, list) {
		return list{leaf, issuer}, list{root}, list{leaf, issuer, root}
	}}
	twoIntermediates = shape{"two intermediates out of order", func(leaf, issuer, root *certificate) (list, list, list) {
		issuer.issuer = newCertificate(root.name+" second", root, true)
		return list{leaf, root, issuer.issuer, issuer}, list{root}, list{issuer, issuer.issuer, root}
	}}
)

var shapes = []shape{
	direct, intermediate, twoIntermediates,
	{"trusted intermediate", func(leaf, issuer, _ *certificate) (list, list, list) {
		return list{leaf}, list{issuer}, list{issuer}
	}},
	{"trusted leaf", func(leaf, _, _ *certificate) (list, list, list) { return list{leaf}, list{leaf}, list{leaf} }},
	{"renewed root", func(leaf, _, root *certificate) (list, list, list) {
		leaf.issuer = root
		return list{leaf}, list{root.renew()}, list{leaf}
	}},
	{"old and renewed root", func(leaf, issuer, root *certificate) (list, list, list) {
		return list{leaf, issuer}, list{root, root.renew()}, list{root}
	}},
	{"old and renewed intermediate", func(leaf, issuer, root *certificate) (list, list, list) {
		return list{leaf, issuer, issuer.renew()}, list{root}, list{issuer}
	}},
	{"three roots of one name", func(leaf, _, root *certificate) (list, list, list) {
		leaf.issuer = root
		return list{leaf}, list{newCertificate(root.name, nil, true), root, newCertificate(root.name, nil, true)}, list{leaf}
	}},
	{"cross-signed root", func(leaf, issuer, root *certificate) (list, list, list) {
		crossed := root.renew()
		crossed.issuer = newCertificate(root.name+" other", nil, true)
		return list{leaf, issuer, root, crossed}, list{crossed.issuer}, list{crossed}
	}},
	{"unrelated certificate", func(leaf, issuer, root *certificate) (list, list, list) {
		unrelated := newCertificate(root.name+" unrelated", nil, true)
		return list{leaf, unrelated, issuer}, list{root}, list{unrelated}
	}},
}

// These shapes are tried only with ordinary certificates.
var plainShapes = []shape{
	{"missing intermediate", func(leaf, _, root *certificate) (list, list, list) { return list{leaf}, list{root}, nil }},
	{"untrusted root of a trusted name", func(leaf, issuer, root *certificate) (list, list, list) {
		return list{leaf, issuer, root}, list{newCertificate(root.name, nil, true)}, nil
	}},
	{"renewed self-signed leaf", func(leaf, _, _ *certificate) (list, list, list) {
		leaf.issuer = leaf
		leaf.set(basicConstraints, true, sequence(encode(true)))
		return list{leaf.renew()}, list{leaf}, nil
	}},
	{"CAs that sign each other", func(leaf, issuer, root *certificate) (list, list, list) {
		root.issuer = issuer
		return list{leaf, issuer, root}, list{newCertificate(root.name+" other", nil, true)}, nil
	}},
	{"twenty intermediates", func(leaf, _, root *certificate) (list, list, list) {
		presented := list{leaf}
		leaf.issuer = root
		for i := range 20 {
			leaf.issuer = newCertificate(fmt.Sprint(root.name, " level ", i), leaf.issuer, true)
			presented = append(presented, leaf.issuer)
		}
		return presented, list{root}, nil
	}},
}

type matrix []*chain

func (m *matrix) add(s shape) *chain {
	root := newCertificate(fmt.Sprint("root ", len(*m)), nil, true)
	issuer := newCertificate(fmt.Sprint("issuer ", len(*m)), root, true)
	added := &chain{name: s.name}
	added.presented, added.anchors, added.varied = s.arrange(newCertificate(fmt.Sprint("leaf ", len(*m)), issuer, false), issuer, root)
	*m = append(*m, added)
	return added
}

func (c *chain) vary(position int, t trait) *chain {
	t.apply(c.varied[position])
	c.name += fmt.Sprintf("; %s at %d", t.name, position)
	return c
}

// generateMatrix combines every shape with every trait at every position, and every name with every constraint. Random
// combinations of traits follow.
func generateMatrix(seed uint64, randomCount int) matrix {
	var m matrix
	traits := slices.Concat(listFieldTraits(), listKeyTraits(), listExtensionTraits(), listPolicyTraits())
	for _, s := range shapes {
		for position := range m.add(s).varied {
			for _, t := range traits {
				m.add(s).vary(position, t)
			}
		}
	}
	for _, s := range plainShapes {
		m.add(s)
	}
	for _, name := range names {
		m.add(direct).vary(0, withName(name))
		for _, constraint := range constraints {
			m.add(direct).vary(0, withName(name)).vary(1, withConstraint(false, constraint, false))
			m.add(direct).vary(0, withName(name)).vary(1, withConstraint(true, constraint, false))
		}
	}
	random := rand.New(rand.NewPCG(seed, 0))
	for i := range randomCount {
		if i%2 == 0 {
			added := m.add(shapes[random.IntN(len(shapes))])
			for range 2 {
				added.vary(random.IntN(len(added.varied)), traits[random.IntN(len(traits))])
			}
			continue
		}
		// Policy rules matter only in combination, and if every certificate has a policy.
		added, choices := m.add(twoIntermediates), listPolicyTraits()
		added.varied = list{added.presented[0], added.varied[0], added.varied[1]}
		for position := range added.varied {
			added.vary(position, choices[random.IntN(3)])
		}
		for range 3 {
			added.vary(random.IntN(3), choices[4+random.IntN(len(choices)-4)])
		}
	}
	return m
}

//! Finds a short cycle in a directed graph, in linear time and without recursion.

use std::collections::VecDeque;

pub type Node = u32;

/// The number of nodes from which a shorter cycle is sought. Each search takes linear time.
const SEARCHES: usize = 16;

pub struct Graph {
    /// For each node, the position of its first edge in `targets`, and finally their number.
    starts: Vec<usize>,
    targets: Vec<Node>,
}

impl Graph {
    pub fn new(nodes: Node, edges: Vec<(Node, Node)>) -> Self {
        let mut starts = vec![0; nodes as usize + 1];
        for &(from, _) in &edges {
            starts[from as usize] += 1;
        }
        for node in 1..starts.len() {
            starts[node] += starts[node - 1];
        }
        let mut targets = vec![0; edges.len()];
        for (from, to) in edges {
            starts[from as usize] -= 1;
            targets[starts[from as usize]] = to;
        }
        Self { starts, targets }
    }

    /// Only the nodes for which `counts` holds add to the length of a cycle.
    pub fn short_cycle(&self, counts: impl Fn(Node) -> bool) -> Option<Vec<Node>> {
        let length = |cycle: &[Node]| cycle.iter().filter(|&&it| counts(it)).count();
        let mut best = self.any_cycle()?;
        let mut searched = Vec::new();
        while searched.len() < SEARCHES {
            let is_new = |node: &Node| counts(*node) && !searched.contains(node);
            let Some(start) = best.iter().copied().find(is_new) else { break };
            searched.push(start);
            let cycle = self.shortest_cycle_through(start, &counts);
            if length(&cycle) < length(&best) {
                best = cycle;
            }
        }
        Some(best)
    }

    fn nodes(&self) -> usize {
        self.starts.len() - 1
    }

    fn successors(&self, node: Node) -> &[Node] {
        &self.targets[self.starts[node as usize]..self.starts[node as usize + 1]]
    }

    /// A depth-first search.
    fn any_cycle(&self) -> Option<Vec<Node>> {
        #[derive(Clone, Copy, PartialEq)]
        enum State {
            New,
            OnPath,
            Done,
        }
        let mut states = vec![State::New; self.nodes()];
        let mut path = Vec::new();
        for root in 0..self.nodes() as Node {
            if states[root as usize] == State::New {
                states[root as usize] = State::OnPath;
                path.push((root, self.successors(root).iter()));
            }
            while let Some((node, successors)) = path.last_mut() {
                let Some(&next) = successors.next() else {
                    states[*node as usize] = State::Done;
                    path.pop();
                    continue;
                };
                match states[next as usize] {
                    State::New => {
                        states[next as usize] = State::OnPath;
                        path.push((next, self.successors(next).iter()));
                    }
                    State::OnPath => {
                        let nodes = path.iter().map(|it| it.0);
                        return Some(nodes.skip_while(|&it| it != next).collect());
                    }
                    State::Done => {}
                }
            }
        }
        None
    }

    /// A breadth-first search, in which a node that does not count goes to the front of the queue.
    fn shortest_cycle_through(&self, start: Node, counts: impl Fn(Node) -> bool) -> Vec<Node> {
        let mut parents: Vec<Option<Node>> = vec![None; self.nodes()];
        let mut queue = VecDeque::from([start]);
        loop {
            let node = queue.pop_front().expect("the start lies on a cycle");
            for &next in self.successors(node) {
                if next == start {
                    let ancestors = std::iter::successors(Some(node), |&it| parents[it as usize]);
                    let mut cycle: Vec<_> = ancestors.collect();
                    cycle.reverse();
                    return cycle;
                }
                if parents[next as usize].is_none() {
                    parents[next as usize] = Some(node);
                    if counts(next) {
                        queue.push_back(next);
                    } else {
                        queue.push_front(next);
                    }
                }
            }
        }
    }
}

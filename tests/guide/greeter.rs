use quorate::{Config, Node};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let node = Node::open(Config::new("data"))?; // one durable member
    node.put("greeting", "hello").wait()?; // fsynced when this returns
    println!("{:?}", node.get("greeting").wait()?); // or `.await`, on any runtime
    Ok(())
}

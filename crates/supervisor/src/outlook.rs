//! What a replica adds to the response to an inquiry, for the console.

/// What a replica waits for, and what it is about to do as the leader.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ReplicaOutlook {
    /// Why it does not serve, and the way out.
    #[prost(string, optional, tag = "1")]
    pub waiting: Option<String>,
    /// The next changes of roles.
    #[prost(message, repeated, tag = "2")]
    pub plans: Vec<RolePlan>,
    /// The first replicas without data, by name, with their zones.
    #[prost(btree_map = "string, string", tag = "3")]
    pub clients: std::collections::BTreeMap<String, String>,
    /// The number of all replicas without data.
    #[prost(uint32, tag = "4")]
    pub client_count: u32,
}

/// A coming change of a role.
#[derive(Clone, PartialEq, prost::Message)]
pub struct RolePlan {
    /// The member that it concerns; 0 for none.
    #[prost(fixed64, tag = "1")]
    pub member: u64,
    /// The change, for people.
    #[prost(string, tag = "2")]
    pub text: String,
}

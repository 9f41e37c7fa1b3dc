//! Turns the errors of kube and other libraries into short messages that say why a request has failed.

use crate::core::facts::seen::Unseen;
use crate::core::output::mask::quote;
use crate::kubeconfig::login_problem;

/// A hint for users who may not list Dapr's resources. Kubernetes' built-in roles do not cover them by default.
const ADDING_THE_RIGHT: &str =
    " (the Helm value dapr_rbac.aggregateToEdit=true adds this right to the roles edit and admin)";

/// The message of the innermost error in a chain, without the wrappers that libraries add. For a failure of the
/// kubeconfig's credential command, it is a description that omits that command's environment and standard output,
/// which may contain credentials.
pub fn root_cause(error: &(dyn std::error::Error + 'static)) -> String {
    let causes = || std::iter::successors(Some(error), |error| error.source());
    match causes().find_map(|cause| login_problem(cause.downcast_ref()?)) {
        Some(problem) => format!("the kubeconfig's command {problem}"),
        None => causes().last().unwrap_or(error).to_string(),
    }
}

/// Classifies a failed request to the API server as not found, forbidden, or another failure.
pub fn unseen(error: &kube::Error) -> Unseen {
    let status = match error {
        kube::Error::Api(status) => status,
        kube::Error::SerdeError(error) => return Unseen::Failed(format!("the answer is no JSON: {error}")),
        _ => return Unseen::Failed(root_cause(error)),
    };
    match (status.code, status.message.split_once(" cannot ")) {
        (404, _) => Unseen::Absent,
        (401, _) => Unseen::Failed("the API server does not accept your credentials".into()),
        (403, Some((who, what))) if who.contains("User \"") => {
            let what = what.replace(" resource ", " ").replace(" in API group \"\"", "");
            let is_added = what.starts_with("list ") && what.contains("API group \"dapr.io\"");
            Unseen::Forbidden(what.replace('"', "") + if is_added { ADDING_THE_RIGHT } else { "" })
        }
        _ => Unseen::Failed(quote(&status.message)),
    }
}
